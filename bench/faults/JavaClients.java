import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Properties;
import java.util.Scanner;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Producers and consumers on the Java client. clients.py describes the input and the output. */
public record JavaClients(String id, String topic, Properties settings) implements ConsumerRebalanceListener {
    private static final int PARTITIONS = 3;
    private static final Duration INTERVAL = Duration.ofMillis(500);

    public static void main(String[] arguments) {
        var input = new Scanner(System.in);
        while (input.hasNextLine()) {
            String[] words = input.nextLine().split(" +");
            var settings = new Properties();
            for (int i = 3; i < words.length; i++) {
                String[] pair = words[i].split("=", 2);
                settings.put(pair[0], pair[1]);
            }
            var client = new JavaClients(words[0], words[2], settings);
            new Thread(words[1].equals("producer") ? client::produce : client::consume).start();
        }
        System.exit(0);
    }

    private void produce() {
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        for (long number = 0; ; number++) {
            String value = Long.toString(number);
            for (int partition = 0; partition < PARTITIONS; partition++) {
                String acknowledged = "record " + partition + " " + value;
                try {
                    producer.send(new ProducerRecord<>(topic, partition, null, value),
                        (metadata, error) -> report(error == null ? acknowledged : "error " + name(error)));
                } catch (KafkaException error) {
                    report("error " + name(error));
                }
            }
            LockSupport.parkNanos(INTERVAL.toNanos());
        }
    }

    private void consume() {
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic), this);
        long nextCommit = 0;
        while (true) {
            try {
                var records = consumer.poll(INTERVAL);
                records.forEach(record -> report("record " + record.partition() + " " + record.value()));
                if (!records.isEmpty() && System.currentTimeMillis() >= nextCommit) {
                    consumer.commitAsync(
                        (offsets, error) -> report(error == null ? "committed" : "error commit " + name(error)));
                    nextCommit = System.currentTimeMillis() + 1000;
                }
            } catch (KafkaException error) {
                report("error " + name(error));
            }
        }
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        report("assigned");
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

    private void report(String event) {
        System.out.println(id + " " + event);
    }

    private static String name(Exception error) {
        return error.getClass().getSimpleName();
    }
}
