import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image with each Kafka container class of Testcontainers for Java, and sends one record through it. */
public class StartContainers {
    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) throws Exception {
        DockerImageName apache = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("apache/kafka");
        DockerImageName confluent = apache.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        try (var kafka = new KafkaContainer(apache)) {
            kafka.start();
            roundTrip("KafkaContainer", kafka.getBootstrapServers());
        }
        try (var kafka = new ConfluentKafkaContainer(confluent)) {
            kafka.start();
            roundTrip("ConfluentKafkaContainer", kafka.getBootstrapServers());
        }
        try (var kafka = new org.testcontainers.containers.KafkaContainer(confluent)) {
            kafka.start();
            roundTrip("the deprecated KafkaContainer, in ZooKeeper mode", kafka.getBootstrapServers());
        }
    }

    private static void roundTrip(String name, String servers) throws Exception {
        try (var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", servers), new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", name)).get();
        }
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "group.id", "test", "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            Instant deadline = Instant.now().plusSeconds(60);
            while (Instant.now().isBefore(deadline)) {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    if (record.value().equals(name)) {
                        System.out.println("Java, " + name + ": produced and consumed");
                        return;
                    }
                }
            }
        }
        throw new AssertionError(name + ": the record did not arrive");
    }
}
