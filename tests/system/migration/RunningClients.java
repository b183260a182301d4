import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java counterpart of running_clients.py. It runs one round for each line of its input, and then prints "ok". */
public class RunningClients {
    static final String TOPIC = "java";
    static final int PARTITIONS = 3;
    static final Set<TopicPartition> ALL_PARTITIONS =
        IntStream.range(0, PARTITIONS).mapToObj(index -> new TopicPartition(TOPIC, index)).collect(Collectors.toSet());
    static final String FIRST_ROUND_AFTER_MOVE = "on Ottla";

    public static void main(String[] arguments) {
        try {
            run(arguments[0]);
        } catch (Exception error) {
            // Java's source launcher hides an exception without a stack trace, such as Kafka's, behind one of its own.
            error.printStackTrace();
            System.exit(1);
        }
    }

    static void run(String bootstrap) throws Exception {
        Map<String, Object> common = Map.of("bootstrap.servers", bootstrap, "reconnect.backoff.max.ms", 500);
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
                boolean committed = readAndCommit(consumer, expected);
                if (!committed && label.equals(FIRST_ROUND_AFTER_MOVE)) {
                    // A link copies no members, and a consumer can fetch before a heartbeat tells it to join again.
                    // It must then read the same records from the copied offsets.
                    System.err.println(consumer.groupMetadata().groupId() + " joins again after a failed commit");
                    committed = readAndCommit(consumer, expected);
                }
                if (!committed) {
                    throw new AssertionError(consumer.groupMetadata().groupId() + " could not commit");
                }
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

    /** Reads exactly these values, and commits. Returns false if the consumer has lost its membership. */
    static boolean readAndCommit(KafkaConsumer<String, String> consumer, List<String> expected) {
        var found = new ArrayList<String>();
        var last = new HashMap<TopicPartition, Long>();
        long deadline = System.nanoTime() + Duration.ofMinutes(3).toNanos();
        while (found.size() < expected.size() && System.nanoTime() < deadline) {
            for (var record : consumer.poll(Duration.ofMillis(200))) {
                found.add(record.value());
                last.put(new TopicPartition(TOPIC, record.partition()), record.offset());
            }
        }
        found.sort(null);
        if (!found.equals(expected)) {
            throw new AssertionError(consumer.groupMetadata().groupId() + " read " + found + ", not " + expected);
        }
        try {
            consumer.commitSync();
        } catch (CommitFailedException error) {
            return false;
        }
        // A consumer that has just lost its partitions commits nothing, without an error.
        var committed = consumer.committed(ALL_PARTITIONS);
        return last.entrySet().stream().allMatch(entry -> committed.get(entry.getKey()).offset() > entry.getValue());
    }
}
