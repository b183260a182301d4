package shop;

import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import ottla.junit.OttlaCluster;

/** JUnit starts and stops the cluster. */
@DirtiesContext
class PlainTest extends RoundTrip {
    @RegisterExtension
    static final OttlaCluster CLUSTER = new OttlaCluster(1);

    @DynamicPropertySource
    static void kafka(DynamicPropertyRegistry registry) {
        registry.add("spring.kafka.bootstrap-servers", CLUSTER::bootstrapServers);
    }
}
