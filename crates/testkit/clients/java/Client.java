import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Utils;

/**
 * Apache Kafka's Java client in the roles that ../README.md describes. The same class runs with the jars of 3.9, except for
 * `watch` and the consumer protocol.
 */
public record Client(String brokers, String topic, String group, String protocol, Path stop) {
    private static final int PARTITIONS = 3;
    private static final Duration PACE = Duration.ofMillis(100);

    public static void main(String[] arguments) throws Exception {
        var client = new Client(arguments[0], arguments[2], arguments[3], arguments[4], Path.of(arguments[5]));
        switch (arguments[1]) {
            case "produce" -> client.produce();
            case "consume" -> client.consume();
            case "copy" -> client.copy();
            case "write" -> client.write();
            case "read" -> client.read();
            case "watch" -> client.watch();
            case "hang" -> client.hang();
            default -> throw new IllegalArgumentException("unknown role " + arguments[1]);
        }
    }

    private void produce() throws Exception {
        try (var producer = producer(Map.of())) {
            for (int next = 0; running(); Thread.sleep(PACE.toMillis())) {
                var sent = new ArrayList<Future<?>>();
                for (int partition = 0; partition < PARTITIONS; partition++) {
                    sent.add(producer.send(new ProducerRecord<>(topic, partition, null, Integer.toString(next++))));
                }
                for (var acknowledgement : sent) {
                    acknowledgement.get();
                }
                System.out.println(next);
            }
        }
    }

    private void consume() {
        try (var consumer = consumer(true)) {
            while (running()) {
                consumer.poll(PACE).forEach(record -> System.out.println(record.value()));
            }
        }
    }

    private void copy() {
        try (var producer = producer(Map.of("transactional.id", group)); var consumer = consumer(false)) {
            producer.initTransactions();
            for (int transactions = 0; running(); ) {
                var records = consumer.poll(PACE);
                for (boolean done = records.isEmpty(); !done; ) {
                    producer.beginTransaction();
                    var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
                    for (var record : records) {
                        var next = new OffsetAndMetadata(record.offset() + 1, record.leaderEpoch(), "");
                        offsets.put(new TopicPartition(topic, record.partition()), next);
                        producer.send(new ProducerRecord<>(topic + "-copy", record.partition(), null, record.value()));
                    }
                    producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
                    producer.flush();
                    done = transactions++ % 3 != 0;
                    if (done) {
                        producer.commitTransaction();
                    } else {
                        producer.abortTransaction();
                    }
                }
            }
        }
    }

    private void write() throws Exception {
        for (var codec : List.of("none", "gzip", "snappy", "lz4", "zstd")) {
            var sent = new ArrayList<Future<?>>();
            try (var producer = producer(Map.of("compression.type", codec, "batch.size", 500_000, "linger.ms", 5_000))) {
                for (int at = 0; at < 8; at++) {
                    var key = group + "-" + codec + "-" + at % 4;
                    var record = new ProducerRecord<>(topic, 0, key, (at + ",").repeat(12_000));
                    record.headers().add("codec", codec.getBytes());
                    sent.add(producer.send(record));
                }
            }
            for (var acknowledgement : sent) {
                acknowledgement.get();
            }
        }
    }

    private void read() {
        var settings = settings(Map.of("auto.offset.reset", "earliest"));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(new TopicPartition(topic, 0)));
            while (true) {
                for (var record : consumer.poll(PACE)) {
                    var codec = new String(record.headers().lastHeader("codec").value());
                    var value = record.value() == null ? "NULL" : record.value();
                    System.out.println(record.offset() + " " + record.key() + " codec=" + codec + " " + value);
                    if (record.key().equals("end")) {
                        return;
                    }
                }
            }
        }
    }

    private void watch() throws InterruptedException {
        try (var admin = Admin.create(settings(Map.of()))) {
            for (; running(); Thread.sleep(PACE.toMillis())) {
                try {
                    var seen = admin.describeConsumerGroups(List.of(group)).all().get().get(group);
                    var readers = seen.members().stream().filter(it -> !it.assignment().topicPartitions().isEmpty());
                    System.out.println(seen.type() + " " + seen.groupState() + " " + readers.count());
                } catch (ExecutionException error) {
                    System.out.println(error.getCause());
                }
            }
        }
    }

    private void hang() throws Exception {
        // Never closed: that would abort the transaction.
        var producer = producer(Map.of("transactional.id", group, "transaction.timeout.ms", 900_000));
        producer.initTransactions();
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(topic, 0, null, "undecided")).get();
        System.out.println("open");
    }

    private KafkaProducer<String, String> producer(Map<String, Object> own) {
        return new KafkaProducer<>(settings(own), new StringSerializer(), new StringSerializer());
    }

    private KafkaConsumer<String, String> consumer(boolean autoCommit) {
        var settings = settings(Map.of(
                "group.id", group,
                "group.protocol", protocol,
                "auto.offset.reset", "earliest",
                "isolation.level", "read_committed",
                "enable.auto.commit", autoCommit));
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        if (protocol.equals("consumer")) {
            // The coordinator resolves the pattern, and has to match whole names.
            consumer.subscribe(new SubscriptionPattern("." + topic.substring(1)));
        } else {
            consumer.subscribe(List.of(topic));
        }
        return consumer;
    }

    private Map<String, Object> settings(Map<String, Object> own) {
        var settings = new HashMap<>(own);
        settings.put("bootstrap.servers", brokers);
        var login = System.getenv("KAFKA_LOGIN");
        if (login != null) {
            try {
                settings.putAll(Utils.propsToStringMap(Utils.loadProps(login)));
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        }
        return settings;
    }

    private boolean running() {
        return !Files.exists(stop);
    }
}
