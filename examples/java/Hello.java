import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Produces a record, and consumes it in a group. */
void main() throws Exception {
    String servers = System.getenv().getOrDefault("OTTLA_BOOTSTRAP_SERVER", "localhost:9092");

    Map<String, Object> config = Map.of("bootstrap.servers", servers);
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
        producer.send(new ProducerRecord<>("java-greetings", "hello from Java")).get();
    }

    config = Map.of("bootstrap.servers", servers, "group.id", "java-example", "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
        consumer.subscribe(List.of("java-greetings"));
        consumer.poll(Duration.ofMinutes(1)).forEach(record -> IO.println(record.value()));
    }
}
