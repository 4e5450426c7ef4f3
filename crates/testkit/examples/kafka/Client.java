// The benchmark's load, with Kafka's Java client. Run from source. One process serves all measurements, because a new one
// spends more CPU time on compiling itself than the brokers do on its records. Answers each line of its input with a result,
// the number of records, and the bytes of the record batches that it sent:
//
//   BROKER TOPIC create PARTITIONS REPLICAS [KEY=VALUE...]
//   BROKER TOPIC delete
//   BROKER TOPIC deleted                                     the records that retention has deleted
//   BROKER TOPIC write SECONDS BYTES RECORDS [KEY=VALUE...]  MB per second, as fast as possible, until either limit
//   BROKER TOPIC single SECONDS BYTES [KEY=VALUE...]         records per second, each sent when the last is acknowledged
//   BROKER TOPIC latency SECONDS BYTES RATE [KEY=VALUE...]   p99 in ms from when a record is due until it is consumed
//   BROKER TOPIC read RECORDS                                MB per second, from the beginning of the partition

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public record Client(String broker, String topic, Map<String, String> settings) {
    static final int LIMIT_SECONDS = 600;

    record Answer(double result, long records, long batchBytes) {}

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            var answer = CompletableFuture.supplyAsync(() -> answer(words)).orTimeout(LIMIT_SECONDS, TimeUnit.SECONDS);
            try {
                System.out.println(answer.get().result + " " + answer.get().records + " " + answer.get().batchBytes);
            } catch (ExecutionException error) {
                error.printStackTrace();
                // Threads of the failed measurement would keep the process alive.
                System.exit(1);
            }
        }
    }

    static double since(long began) {
        return (System.nanoTime() - began) / 1e9;
    }

    static Answer answer(String[] words) {
        var rest = List.of(words).subList(3, words.length);
        int[] numbers = rest.stream().filter(word -> !word.contains("=")).mapToInt(Integer::parseInt).toArray();
        var client = new Client(words[0], words[1], new HashMap<>());
        rest.stream().skip(numbers.length).map(word -> word.split("=")).forEach(it -> client.settings.put(it[0], it[1]));
        try {
            return switch (words[2]) {
                case "create" -> client.create(numbers[0], numbers[1]);
                case "delete" -> client.delete();
                case "deleted" -> client.deleted();
                case "write" -> client.write(numbers[0], numbers[1], numbers[2]);
                case "single" -> client.single(numbers[0], numbers[1]);
                case "latency" -> client.latency(numbers[0], numbers[1], numbers[2]);
                case "read" -> client.read(numbers[0]);
                default -> throw new IllegalArgumentException(words[2]);
            };
        } catch (Exception error) {
            throw new IllegalStateException(error);
        }
    }

    /** Returns when each partition has taken a record. */
    Answer create(int partitions, int replicas) throws Exception {
        try (var admin = Admin.create(Map.of("bootstrap.servers", broker))) {
            admin.createTopics(List.of(new NewTopic(topic, partitions, (short) replicas).configs(settings))).all().get();
        }
        try (var producer = new Client(broker, topic, Map.of("enable.idempotence", "false")).producer()) {
            for (int partition = 0; partition < partitions; partition++) {
                producer.send(new ProducerRecord<>(topic, partition, null, new byte[0])).get();
            }
        }
        return new Answer(0, 0, 0);
    }

    Answer delete() throws Exception {
        try (var admin = Admin.create(Map.of("bootstrap.servers", broker))) {
            admin.deleteTopics(List.of(topic)).all().get();
        }
        return new Answer(0, 0, 0);
    }

    Answer deleted() {
        try (var consumer = consumer()) {
            return new Answer(0, consumer.beginningOffsets(List.of(partition())).get(partition()), 0);
        }
    }

    static byte[] randomBytes(int bytes) {
        byte[] value = new byte[bytes];
        new Random(1).nextBytes(value);
        return value;
    }

    static long batchBytes(KafkaProducer<?, ?> producer) {
        var totals = producer.metrics().values().stream().filter(it -> it.metricName().name().equals("byte-total"));
        return ((Number) totals.findAny().orElseThrow().metricValue()).longValue();
    }

    TopicPartition partition() {
        return new TopicPartition(topic, 0);
    }

    KafkaProducer<byte[], byte[]> producer() {
        var all = new HashMap<String, Object>(settings);
        all.putAll(Map.of("bootstrap.servers", broker, "acks", "all"));
        return new KafkaProducer<>(all, new ByteArraySerializer(), new ByteArraySerializer());
    }

    /** The consumer is connected, and at the end of the partition. */
    KafkaConsumer<byte[], byte[]> consumer() {
        Map<String, Object> all = Map.of("bootstrap.servers", broker, "max.poll.records", "10000");
        var consumer = new KafkaConsumer<>(all, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.assign(List.of(partition()));
        consumer.seekToEnd(List.of(partition()));
        consumer.position(partition());
        return consumer;
    }

    Answer write(int seconds, int bytes, int most) throws Exception {
        byte[] value = randomBytes(bytes);
        var failure = new AtomicReference<Exception>();
        Callback note = (stored, error) -> failure.compareAndSet(null, error);
        // A slow broker would take longer for the default's 32 MiB than the measurement is to last.
        settings.put("buffer.memory", "8388608");
        try (var producer = producer()) {
            producer.partitionsFor(topic);
            long began = System.nanoTime();
            int records = 0;
            for (; records < most && (records % 64 != 0 || since(began) < seconds); records++) {
                producer.send(new ProducerRecord<>(topic, value), note);
            }
            producer.flush();
            if (failure.get() != null) {
                throw failure.get();
            }
            return new Answer(1e-6 * records * bytes / since(began), records, batchBytes(producer));
        }
    }

    Answer single(int seconds, int bytes) throws Exception {
        var record = new ProducerRecord<byte[], byte[]>(topic, randomBytes(bytes));
        try (var producer = producer()) {
            producer.send(record).get();
            long began = System.nanoTime();
            int records = 0;
            for (; since(began) < seconds; records++) {
                producer.send(record).get();
            }
            return new Answer(records / since(began), records, batchBytes(producer));
        }
    }

    /** A further second comes first and does not count. */
    Answer latency(int seconds, int bytes, int rate) throws Exception {
        long[] delays = new long[(seconds + 1) * rate];
        byte[] value = randomBytes(bytes);
        long batchBytes;
        try (var producer = producer(); var consumer = consumer()) {
            producer.partitionsFor(topic);
            var sender = new Thread(() -> {
                long began = System.nanoTime();
                for (int at = 0; at < delays.length; at++) {
                    // Not when it was sent: a producer that is held up must not hide the wait.
                    long due = began + at * 1_000_000_000L / rate;
                    while (System.nanoTime() < due) {
                        LockSupport.parkNanos(due - System.nanoTime());
                    }
                    producer.send(new ProducerRecord<>(topic, ByteBuffer.wrap(value.clone()).putLong(due).array()));
                }
            });
            sender.start();
            for (int at = 0; at < delays.length; ) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    if (at < delays.length) {
                        delays[at++] = System.nanoTime() - ByteBuffer.wrap(record.value()).getLong();
                    }
                }
            }
            sender.join();
            batchBytes = batchBytes(producer);
        }
        long[] measured = Arrays.stream(delays).skip(rate).sorted().toArray();
        return new Answer(measured[(int) ((measured.length - 1) * 0.99)] / 1e6, delays.length, batchBytes);
    }

    Answer read(int records) {
        try (var consumer = consumer()) {
            // The first record is the one that create wrote.
            consumer.seek(partition(), 1);
            long began = System.nanoTime();
            long bytes = 0;
            for (int left = records; left > 0; ) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    bytes += record.value().length;
                    left--;
                }
            }
            return new Answer(1e-6 * bytes / since(began), records, 0);
        }
    }
}
