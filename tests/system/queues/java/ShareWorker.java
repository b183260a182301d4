import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Share consumers that do with each record what its value says, and print what happens.
 *
 * <p>Arguments: the bootstrap servers, the group, the topic and the number of consumers. Each line of output has an event, a
 * partition, an offset and the machine's monotonic time. A delivery has the time at which its poll began.
 */
public final class ShareWorker {
    public static void main(String[] arguments) {
        for (int index = 0; index < Integer.parseInt(arguments[3]); index++) {
            String mode = index % 2 == 0 ? "record_limit" : "batch_optimized";
            Thread thread = new Thread(() -> consume(arguments[0], arguments[1], arguments[2], mode));
            thread.setUncaughtExceptionHandler((failed, error) -> {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
            });
            thread.start();
        }
    }

    private static void consume(String bootstrap, String group, String topic, String mode) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap,
            "group.id", group,
            "share.acknowledgement.mode", "explicit",
            "share.acquire.mode", mode,
            "max.poll.records", 20);
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (true) {
                long began = System.nanoTime();
                List<ConsumerRecord<String, String>> accepted = new ArrayList<>();
                for (var record : consumer.poll(Duration.ofMillis(500))) {
                    print("delivered", record, began);
                    AcknowledgeType verdict = verdict(record);
                    consumer.acknowledge(record, verdict);
                    if (verdict == AcknowledgeType.ACCEPT) {
                        print("accepted", record, System.nanoTime());
                        accepted.add(record);
                    }
                }
                for (var result : consumer.commitSync(Duration.ofSeconds(20)).entrySet()) {
                    Optional<KafkaException> error = result.getValue();
                    for (var record : accepted) {
                        if (error.isEmpty() && record.partition() == result.getKey().partition()) {
                            print("confirmed", record, System.nanoTime());
                        }
                    }
                }
            }
        }
    }

    private static AcknowledgeType verdict(ConsumerRecord<String, String> record) {
        return switch (record.value()) {
            case "reject" -> AcknowledgeType.REJECT;
            case "release" -> AcknowledgeType.RELEASE;
            case "retry" -> record.deliveryCount().orElseThrow() == 1 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
            default -> AcknowledgeType.ACCEPT;
        };
    }

    private static void print(String event, ConsumerRecord<String, String> record, long time) {
        System.out.println(event + " " + record.partition() + " " + record.offset() + " " + time);
    }
}
