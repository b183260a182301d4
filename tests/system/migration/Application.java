import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Semaphore;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/**
 * The clients of under_load.py: an idempotent producer, a KIP-848 group of two members, and a Kafka Streams application that counts
 * words exactly once. None is ever restarted. The arguments are the bootstrap servers, a folder for the files that record what the
 * clients did, and the records per second. The input lines "hold" and "send" stop and resume the producer, and each prints "ok".
 */
public class Application {
    static final String INPUT = "words";
    static final int WORDS = 100;

    public static void main(String[] arguments) throws Exception {
        String bootstrap = arguments[0];
        Path folder = Path.of(arguments[1]);
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> fail(failure));
        var producer = new KafkaProducer<>(
            settings(bootstrap, Map.of("enable.idempotence", "true", "delivery.timeout.ms", "300000", "max.block.ms", "300000")),
            new StringSerializer(), new StringSerializer());
        var mayProduce = new Semaphore(1, true);
        var acknowledged = new PrintStream(folder.resolve("acknowledged").toFile());
        var consumed = new PrintStream(folder.resolve("consumed").toFile());
        new Thread(() -> produce(producer, Integer.parseInt(arguments[2]), mayProduce, acknowledged)).start();
        for (int member = 0; member < 2; member++) {
            new Thread(() -> consume(bootstrap, consumed)).start();
        }
        count(bootstrap, folder, new PrintStream(folder.resolve("replaced-threads").toFile()));

        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; System.out.println("ok")) {
            if (line.equals("hold")) {
                mayProduce.acquire();
                producer.flush();
            } else {
                mayProduce.release();
            }
        }
        Runtime.getRuntime().halt(0);
    }

    static void fail(Throwable failure) {
        failure.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    static Properties settings(String bootstrap, Map<String, String> own) {
        var settings = new Properties();
        settings.put("bootstrap.servers", bootstrap);
        settings.putAll(own);
        return settings;
    }

    /** Sends values of the form "WORD NUMBER", and records the time, the partition and the offset of each acknowledgement. */
    static void produce(KafkaProducer<String, String> producer, int rate, Semaphore mayProduce, PrintStream acknowledged) {
        for (long number = 0; ; ) {
            mayProduce.acquireUninterruptibly();
            for (int sent = 0; sent < rate / 50; sent++, number++) {
                String value = "word" + number % WORDS + " " + number;
                producer.send(new ProducerRecord<>(INPUT, Long.toString(number), value), (at, failure) -> {
                    if (failure != null) {
                        fail(failure);
                    }
                    acknowledged.println(System.currentTimeMillis() + " " + at.partition() + " " + at.offset() + " " + value);
                });
            }
            mayProduce.release();
            LockSupport.parkNanos(Duration.ofMillis(20).toNanos());
        }
    }

    /** Records the time, the partition and the offset of each record, and then commits. */
    static void consume(String bootstrap, PrintStream consumed) {
        var own = Map.of(
            "group.id", "readers", "group.protocol", "consumer", "auto.offset.reset", "earliest", "enable.auto.commit", "false");
        var consumer = new KafkaConsumer<>(settings(bootstrap, own), new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(INPUT));
        while (true) {
            var records = consumer.poll(Duration.ofMillis(200));
            records.forEach(one -> consumed.println(System.currentTimeMillis() + " " + one.partition() + " " + one.offset()));
            try {
                if (!records.isEmpty()) {
                    consumer.commitSync();
                }
            } catch (RetriableException | CommitFailedException failure) {
                System.err.println("a commit failed: " + failure);
            }
        }
    }

    /** Writes every count of each word: 1, 2, 3 and so on. The store is in memory, so it is restored from its changelog. */
    static void count(String bootstrap, Path folder, PrintStream replacedThreads) {
        var builder = new StreamsBuilder();
        builder.<String, String>stream(INPUT)
            .groupBy((key, value) -> value.split(" ")[0])
            .count(Materialized.as(Stores.inMemoryKeyValueStore("counts")))
            .toStream()
            .mapValues(count -> Long.toString(count))
            .to("counts");
        var streams = new KafkaStreams(builder.build(), settings(bootstrap, Map.of(
            "application.id", "counter",
            "processing.guarantee", "exactly_once_v2",
            "state.dir", folder.resolve("state").toString(),
            "default.key.serde", Serdes.StringSerde.class.getName(),
            "default.value.serde", Serdes.StringSerde.class.getName(),
            "commit.interval.ms", "1000",
            "statestore.cache.max.bytes", "0")));
        streams.setUncaughtExceptionHandler(failure -> {
            replacedThreads.println(System.currentTimeMillis() + " " + String.valueOf(failure).replace('\n', ' '));
            return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
        streams.start();
    }
}
