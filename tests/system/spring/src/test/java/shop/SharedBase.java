package shop;

import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import ottla.junit.OttlaCluster;

/** Its subclasses share an application context, so the cluster must outlast the first of them. */
abstract class SharedBase extends RoundTrip {
    @RegisterExtension
    static final OttlaCluster CLUSTER = new OttlaCluster(1).start();

    @DynamicPropertySource
    static void kafka(DynamicPropertyRegistry registry) {
        registry.add("spring.kafka.bootstrap-servers", CLUSTER::bootstrapServers);
    }
}
