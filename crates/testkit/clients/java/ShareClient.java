import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Kafka's share consumer, in the roles `work` and `drain` that ../README.md describes. */
public final class ShareClient {
    private static final Duration POLL = Duration.ofMillis(100);

    private ShareClient() {}

    public static void main(String[] arguments) throws InterruptedException {
        var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", arguments[0], "group.id", arguments[3]));
        if (arguments[1].equals("work")) {
            settings.put("share.acknowledgement.mode", "explicit");
            work(settings, arguments[2], Path.of(arguments[5]));
        } else {
            drain(settings, arguments[2], Integer.parseInt(arguments[4]), Long.parseLong(arguments[5]));
        }
    }

    private static KafkaShareConsumer<byte[], byte[]> join(Map<String, Object> settings, String topic) {
        var consumer = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    private static void work(Map<String, Object> settings, String topic, Path stop) {
        var renewed = new HashSet<String>();
        try (var consumer = join(settings, topic)) {
            while (!Files.exists(stop)) {
                var lines = new ArrayList<String>();
                for (var record : consumer.poll(POLL)) {
                    var value = new String(record.value(), StandardCharsets.UTF_8);
                    if (value.startsWith("renew") && renewed.add(value)) {
                        // The next poll returns it again, with the same count.
                        consumer.acknowledge(record, AcknowledgeType.RENEW);
                        continue;
                    }
                    consumer.acknowledge(record, switch (value.split("-")[0]) {
                        case "release" -> AcknowledgeType.RELEASE;
                        case "reject" -> AcknowledgeType.REJECT;
                        default -> AcknowledgeType.ACCEPT;
                    });
                    lines.add(value + " " + record.deliveryCount().orElseThrow());
                }
                var confirmed = consumer.commitSync().values().stream().allMatch(Optional::isEmpty);
                lines.forEach(line -> System.out.println(line + (confirmed ? " confirmed" : " unconfirmed")));
            }
        }
    }

    /** The time begins after a fifth of the records, so that it leaves out joining and compiling. */
    private static void drain(Map<String, Object> settings, String topic, int consumers, long records)
            throws InterruptedException {
        var received = new AtomicLong();
        var began = new AtomicLong();
        var ended = new AtomicLong();
        Runnable consume = () -> {
            try (var consumer = join(settings, topic)) {
                while (received.get() < records) {
                    long fresh = 0;
                    for (var record : consumer.poll(POLL)) {
                        fresh += record.deliveryCount().orElseThrow() == 1 ? 1 : 0;
                    }
                    if (received.addAndGet(fresh) >= records / 5) {
                        began.compareAndSet(0, System.nanoTime());
                    }
                }
                ended.compareAndSet(0, System.nanoTime());
            }
        };
        var threads = new ArrayList<Thread>();
        for (int at = 0; at < consumers; at++) {
            threads.add(new Thread(consume));
            threads.get(at).start();
        }
        for (var thread : threads) {
            thread.join();
        }
        System.out.println(0.8e9 * records / (ended.get() - began.get()));
    }
}
