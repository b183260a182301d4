import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.errors.StaleMemberEpochException;
import org.apache.kafka.common.errors.UnknownMemberIdException;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Prints each value and commits after each poll. At the value "hold", it waits for a line of input before it commits. */
public class SteeredConsumer {
    /** The arguments are the topic, and settings as key=value. */
    public static void main(String[] arguments) throws Exception {
        var settings = new Properties();
        for (var setting : List.of(arguments).subList(1, arguments.length)) {
            var parts = setting.split("=", 2);
            settings.put(parts[0], parts[1]);
        }
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(arguments[0]));
            var holds = true;
            while (true) {
                var records = consumer.poll(Duration.ofMillis(100));
                for (var record : records) {
                    System.out.println(record.value());
                    if (holds && record.value().equals("hold")) {
                        holds = false;
                        System.in.read();
                        // Lets a few heartbeats pass. A removed member then commits without a generation.
                        Thread.sleep(1000);
                    }
                }
                try {
                    if (!records.isEmpty()) {
                        consumer.commitSync();
                    }
                } catch (CommitFailedException | RebalanceInProgressException | StaleMemberEpochException | UnknownMemberIdException lost) {
                    System.err.println(lost);
                }
            }
        }
    }
}
