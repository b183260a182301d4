import java.io.BufferedReader;
import java.io.FileReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.BitSet;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;

/**
 * Writes numbered records with Java's default settings, and reads them back in a group: Application PROPERTIES TOPIC GROUP.
 *
 * <p>The input line "reload" replaces both clients, as a deployment does, and "finish" ends the program once it has read every record.
 * It prints "SENT ACKNOWLEDGED READ" regularly, and "error …" for each failure. It ends when a client throws an exception.
 */
public class Application {
  static final AtomicInteger acknowledged = new AtomicInteger();
  static final BitSet read = new BitSet();
  static int sent;

  public static void main(String[] args) throws Exception {
    var commands = new BufferedReader(new InputStreamReader(System.in));
    try {
      while (run(args, commands).equals("reload")) {
        System.out.println("reloaded");
      }
    } catch (KafkaException error) {
      System.out.println("error " + error);
    }
  }

  static String run(String[] args, BufferedReader commands) throws Exception {
    var settings = new Properties();
    try (var file = new FileReader(args[0])) {
      settings.load(file);
    }
    settings.put("group.id", args[2]);
    settings.put("auto.offset.reset", "earliest");
    try (var producer = new KafkaProducer<>(settings, new IntegerSerializer(), new IntegerSerializer());
        var consumer = new KafkaConsumer<>(settings, new IntegerDeserializer(), new IntegerDeserializer())) {
      consumer.subscribe(List.of(args[1]));
      while (!commands.ready()) {
        producer.send(new ProducerRecord<>(args[1], sent, sent++), (metadata, error) -> {
          if (error == null) {
            acknowledged.incrementAndGet();
          } else {
            System.out.println("error " + error);
          }
        });
        poll(consumer);
      }
      var command = commands.readLine();
      producer.flush();
      do {
        poll(consumer);
      } while (command.equals("finish") && read.cardinality() < acknowledged.get());
      return command;
    }
  }

  static void poll(KafkaConsumer<Integer, Integer> consumer) {
    consumer.poll(Duration.ofMillis(50)).forEach(record -> read.set(record.value()));
    System.out.println(sent + " " + acknowledged + " " + read.cardinality());
  }
}
