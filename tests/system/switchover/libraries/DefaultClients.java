import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java program of default_clients.py. */
public class DefaultClients {
    public static void main(String[] arguments) throws Exception {
        var given = new HashMap<String, String>();
        for (String word : arguments) {
            given.put(word.split("=", 2)[0], word.split("=", 2)[1]);
        }
        var common = new HashMap<String, Object>(Map.of("bootstrap.servers", given.get("bootstrap")));
        if (given.containsKey("ca")) {
            common.putAll(Map.of(
                "security.protocol", "SASL_SSL",
                "ssl.truststore.type", "PEM",
                "ssl.truststore.location", given.get("ca"),
                "sasl.mechanism", given.get("mechanism"),
                "sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"%s\" password=\"%s\";"
                    .formatted(given.get("user"), given.get("secret"))));
        }
        for (String topic : given.get("read").split(",")) {
            new Thread(() -> consume(common, topic)).start();
        }
        var producers = new HashMap<String, KafkaProducer<String, String>>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String topic = line.split(" ")[0], number = line.split(" ")[1];
            var producer = producers.computeIfAbsent(topic, _ -> new KafkaProducer<>(common, new StringSerializer(), new StringSerializer()));
            producer.send(new ProducerRecord<>(topic, number, number), (_, error) ->
                System.out.println(error == null ? "acked " + topic + " " + number : "failed " + topic + " " + error));
        }
        System.exit(0);
    }

    static void consume(Map<String, Object> common, String topic) {
        var settings = new HashMap<>(common);
        settings.putAll(Map.of("group.id", topic, "auto.offset.reset", "earliest"));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (true) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> System.out.println("read " + topic + " " + record.value()));
            }
        } catch (RuntimeException error) {
            System.out.println("failed " + topic + " consumer: " + error);
        }
    }
}
