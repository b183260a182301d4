package shop;

import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import ottla.junit.OttlaCluster;

/** Spring needs the address before JUnit's first callback. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
class PerClassTest extends RoundTrip {
    @RegisterExtension
    static final OttlaCluster CLUSTER = new OttlaCluster(1).start();

    @DynamicPropertySource
    static void kafka(DynamicPropertyRegistry registry) {
        registry.add("spring.kafka.bootstrap-servers", CLUSTER::bootstrapServers);
    }
}
