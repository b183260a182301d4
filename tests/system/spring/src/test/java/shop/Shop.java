package shop;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.BackOff;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.util.backoff.FixedBackOff;

/** Consumes one topic with blocking retries, and one with retry topics. Both make three attempts. */
@SpringBootApplication
class Shop {
    record Order(String id) {}

    final List<String> failed = new CopyOnWriteArrayList<>();
    final List<String> processed = new CopyOnWriteArrayList<>();
    volatile boolean isBroken;

    @Bean
    static DefaultErrorHandler errorHandler(KafkaTemplate<?, ?> template) {
        return new DefaultErrorHandler(new DeadLetterPublishingRecoverer(template), new FixedBackOff(0, 2));
    }

    @KafkaListener(id = "billing", topics = "invoices")
    void bill(Order order) {
        process(order);
    }

    @RetryableTopic(backOff = @BackOff(100))
    @KafkaListener(id = "shipping", topics = "parcels")
    void ship(Order order) {
        process(order);
    }

    private void process(Order order) {
        if (isBroken) {
            failed.add(order.id());
            throw new IllegalStateException("the database is down");
        }
        processed.add(order.id());
    }
}
