package shop;

import static org.awaitility.Awaitility.await;

import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaTemplate;

/** The test that each layout runs. */
@SpringBootTest
@Timeout(180)
abstract class RoundTrip {
    @Autowired Shop shop;
    @Autowired KafkaTemplate<String, Object> template;

    @Test
    void anOrderArrives() {
        template.send("invoices", new Shop.Order(getClass().getName()));
        awaitProcessed(getClass().getName());
    }

    void awaitProcessed(String id) {
        await().atMost(Duration.ofMinutes(1)).until(() -> shop.processed.contains(id));
    }
}
