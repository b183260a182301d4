import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A share consumer that takes one set of records, keeps those whose value is "hold", rejects "reject" and accepts the others.
 * It closes when its standard input ends or has a line.
 *
 * <p>Arguments: the bootstrap servers, the group and the topic.
 */
public final class ShareHolder {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings =
            Map.of("bootstrap.servers", arguments[0], "group.id", arguments[1], "share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(arguments[2]));
            for (var record : consumer.poll(Duration.ofMinutes(1))) {
                if (!record.value().equals("hold")) {
                    consumer.acknowledge(record, record.value().equals("reject") ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT);
                }
            }
            consumer.commitSync();
            System.in.read();
        }
    }
}
