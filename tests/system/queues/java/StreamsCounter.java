import java.time.Duration;
import java.util.Arrays;
import java.util.Properties;
import java.util.stream.Collectors;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Counts words exactly once in a streams group. Every increment is written, so the output has 1, 2, 3, … for each word.
 *
 * <p>Arguments: the input topic, the output topic, and Streams settings as key=value. It prints its state changes and
 * failures, and the number of partitions that each endpoint serves.
 */
public final class StreamsCounter {
    private StreamsCounter() {}

    public static void main(String[] arguments) throws InterruptedException {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(arguments[0])
                .flatMapValues(line -> Arrays.asList(line.split(" ")))
                .groupBy((key, word) -> word)
                .count(Materialized.as("counts"))
                .toStream()
                .mapValues(count -> Long.toString(count))
                .to(arguments[1], Produced.with(Serdes.String(), Serdes.String()));
        KafkaStreams streams = new KafkaStreams(builder.build(), config(arguments));
        streams.setUncaughtExceptionHandler(failure -> {
            System.out.println("failed " + String.valueOf(failure).replace('\n', ' '));
            return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
        streams.setStateListener((now, before) -> System.out.println("state " + now));
        Runtime.getRuntime().addShutdownHook(new Thread(() -> streams.close(Duration.ofSeconds(60))));
        streams.start();
        while (true) {
            Thread.sleep(500);
            if (streams.state() == KafkaStreams.State.RUNNING) {
                System.out.println("endpoints " + streams.metadataForAllStreamsClients().stream()
                        .map(instance -> instance.host() + "=" + instance.topicPartitions().size())
                        .sorted()
                        .collect(Collectors.joining(" ")));
            }
        }
    }

    private static Properties config(String[] arguments) {
        Properties config = new Properties();
        config.put("group.protocol", "streams");
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("default.key.serde", Serdes.StringSerde.class.getName());
        config.put("default.value.serde", Serdes.StringSerde.class.getName());
        config.put("statestore.cache.max.bytes", "0");
        config.put("metadata.max.age.ms", "1000");
        config.put("reconnect.backoff.max.ms", "500");
        for (String setting : Arrays.copyOfRange(arguments, 2, arguments.length)) {
            String[] pair = setting.split("=", 2);
            config.put(pair[0], pair[1]);
        }
        return config;
    }
}
