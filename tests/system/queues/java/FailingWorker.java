import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A share consumer that releases the value "poison" until its standard input has a line, and accepts everything else.
 * It prints each delivery's value, offset, delivery count, time and number of headers.
 *
 * <p>Arguments: the bootstrap servers, the group and the topic.
 */
public final class FailingWorker {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings =
            Map.of("bootstrap.servers", arguments[0], "group.id", arguments[1], "share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(arguments[2]));
            while (true) {
                var records = consumer.poll(Duration.ofSeconds(1));
                long now = System.currentTimeMillis();
                for (var record : records) {
                    boolean fails = record.value().equals("poison") && System.in.available() == 0;
                    consumer.acknowledge(record, fails ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
                }
                consumer.commitSync();
                for (var record : records) {
                    System.out.printf("%s %d %d %d %d%n", record.value(), record.offset(),
                        record.deliveryCount().orElseThrow(), now, record.headers().toArray().length);
                }
            }
        }
    }
}
