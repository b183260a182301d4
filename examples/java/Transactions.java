import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Aborts one transaction and commits another. The consumer gets only the committed record. */
void main() throws Exception {
    String servers = System.getenv().getOrDefault("OTTLA_BOOTSTRAP_SERVER", "localhost:9092");

    Map<String, Object> config = Map.of("bootstrap.servers", servers, "transactional.id", "transfers-1");
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
        producer.initTransactions();

        producer.beginTransaction();
        producer.send(new ProducerRecord<>("transfers", "aborted transfer")).get();
        producer.abortTransaction();

        producer.beginTransaction();
        producer.send(new ProducerRecord<>("transfers", "committed transfer"));
        producer.commitTransaction();
    }

    config = Map.of("bootstrap.servers", servers, "group.id", "transactions-example",
            "auto.offset.reset", "earliest", "isolation.level", "read_committed");
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
        consumer.subscribe(List.of("transfers"));
        var records = consumer.poll(Duration.ofSeconds(1));
        while (records.isEmpty()) {
            records = consumer.poll(Duration.ofSeconds(1));
        }
        records.forEach(record -> IO.println(record.value()));
    }
}
