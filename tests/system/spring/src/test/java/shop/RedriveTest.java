package shop;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class RedriveTest extends SharedBase {
    @ParameterizedTest
    @ValueSource(strings = {"invoices", "parcels"})
    void deadLettersGoBack(String topic) throws Exception {
        String first = topic + "-1";
        String second = topic + "-2";
        String redrive = "groups redrive " + topic + "-dlt --execute ";
        ottla("topics create --if-not-exists " + topic + "-dlt");
        shop.isBroken = true;
        ottla("produce " + topic, order(first), order(second));
        assertFalse(awaitLetters(topic, 2).contains("note"), "the letters lack the field that the application ignores");

        ottla(redrive + "--filter json.id=" + second);
        awaitLetters(topic, 3);
        assertEquals(3, Collections.frequency(shop.failed, first));
        assertEquals(6, Collections.frequency(shop.failed, second));
        String records = ottla("consume --from-beginning --exit --filter json.id=" + second + " " + topic);
        assertEquals(List.of(order(second), order(second)), records.lines().toList());

        // Without the originals, the letters' copies are sent. They also get all their attempts again.
        ottla("topics delete-records --all --yes " + topic);
        ottla(redrive + "--filter json.id=" + first);
        awaitLetters(topic, 4);
        assertEquals(6, Collections.frequency(shop.failed, first));

        shop.isBroken = false;
        ottla(redrive + "--all");
        awaitProcessed(first);
        awaitProcessed(second);
        assertEquals("", ottla(redrive + "--all"));
        records = ottla("consume --from-beginning --exit --output json " + topic);
        assertEquals(3, records.lines().count());
        assertFalse(records.contains("kafka_") || records.contains("retry_topic"), records);
    }

    private static String order(String id) {
        return "{\"id\": \"" + id + "\", \"note\": \"fragile\"}";
    }

    private static String awaitLetters(String topic, int count) throws Exception {
        return ottla("consume --from-beginning --count " + count + " " + topic + "-dlt");
    }

    /** Runs a command that must succeed, and returns its output, which must fit in a pipe. */
    private static String ottla(String words, String... input) throws Exception {
        var command = new ArrayList<>(List.of(System.getenv("OTTLA_BIN")));
        command.addAll(List.of((words + " -b " + CLUSTER.bootstrapServers()).split(" ")));
        Process process = new ProcessBuilder(command).start();
        try {
            try (var stream = process.getOutputStream()) {
                stream.write(String.join("\n", input).getBytes(UTF_8));
            }
            int code = process.waitFor();
            String output = new String(process.getInputStream().readAllBytes(), UTF_8);
            System.out.print("$ ottla " + words + "\n" + output + new String(process.getErrorStream().readAllBytes(), UTF_8));
            assertEquals(0, code, words);
            return output;
        } finally {
            process.destroy();
        }
    }
}
