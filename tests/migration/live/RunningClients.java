import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java counterpart of running_clients.py. It runs one round for each line of its input, and then prints "ok". */
public class RunningClients {
    static final String TOPIC = "java";
    static final int PARTITIONS = 3;

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> common = Map.of("bootstrap.servers", arguments[0], "reconnect.backoff.max.ms", 500);
        var idempotent = producer(common, Map.of());
        var transactional = producer(common, Map.of("transactional.id", "java"));
        transactional.initTransactions();
        var consumers = List.of(consumer(common, "classic"), consumer(common, "consumer"));
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String label; (label = input.readLine()) != null; ) {
            var expected = send(idempotent, "idempotent " + label);
            transactional.beginTransaction();
            send(transactional, "aborted " + label);
            transactional.abortTransaction();
            transactional.beginTransaction();
            expected.addAll(send(transactional, "committed " + label));
            transactional.commitTransaction();
            expected.sort(null);
            for (var consumer : consumers) {
                expect(consumer, expected);
            }
            System.out.println("ok");
        }
        System.exit(0);
    }

    static KafkaProducer<String, String> producer(Map<String, Object> common, Map<String, Object> own) {
        var settings = new HashMap<>(common);
        settings.putAll(own);
        settings.put("max.block.ms", 180_000);
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> consumer(Map<String, Object> common, String protocol) {
        var settings = new HashMap<>(common);
        settings.putAll(Map.of(
            "group.id", "java-" + protocol,
            "group.protocol", protocol,
            "auto.offset.reset", "earliest",
            "enable.auto.commit", false,
            "isolation.level", "read_committed"));
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(TOPIC));
        return consumer;
    }

    static List<String> send(KafkaProducer<String, String> producer, String label) throws Exception {
        var values = new ArrayList<String>();
        for (int partition = 0; partition < PARTITIONS; partition++) {
            values.add(label + " " + partition);
            producer.send(new ProducerRecord<>(TOPIC, partition, null, label + " " + partition)).get();
        }
        return values;
    }

    /** Reads exactly these values, and commits. */
    static void expect(KafkaConsumer<String, String> consumer, List<String> expected) {
        var found = new ArrayList<String>();
        long deadline = System.nanoTime() + Duration.ofMinutes(3).toNanos();
        while (found.size() < expected.size() && System.nanoTime() < deadline) {
            consumer.poll(Duration.ofMillis(200)).forEach(record -> found.add(record.value()));
        }
        found.sort(null);
        if (!found.equals(expected)) {
            throw new AssertionError(consumer.groupMetadata().groupId() + " read " + found + ", not " + expected);
        }
        consumer.commitSync();
    }
}
