package io.ottla.conformance;

import java.io.IOException;
import java.util.List;
import org.apache.kafka.common.message.DescribeClientQuotasRequestData;
import org.apache.kafka.common.message.DescribeClientQuotasResponseData;
import org.apache.kafka.common.metrics.Quota;
import org.apache.kafka.server.quota.ControllerMutationQuotaManager;
import org.apache.kafka.server.quota.QuotaFactory.QuotaManagers;

/** Lets a test wait until a node knows a user's controller mutation quota. The tests of the other quotas also read the JVM's metrics. */
public final class QuotaViews {
    private QuotaViews() {}

    public static QuotaManagers managers(OttlaNode node) {
        var mutations = new View<>(ControllerMutationQuotaManager.class).with("quota", call -> mutationQuota(node, call.getArgument(0))).build();
        return new View<>(QuotaManagers.class).with("controllerMutation", call -> mutations).build();
    }

    private static Quota mutationQuota(OttlaNode node, String user) throws IOException {
        var filter = new DescribeClientQuotasRequestData.ComponentData().setEntityType("user").setMatch(user);
        DescribeClientQuotasResponseData response = node.send(new DescribeClientQuotasRequestData().setComponents(List.of(filter)).setStrict(true), 1);
        Connection.check(response.errorCode(), response.errorMessage());
        return Quota.upperBound(response.entries().stream().flatMap(entry -> entry.values().stream())
                .filter(value -> value.key().equals("controller_mutation_rate"))
                .mapToDouble(DescribeClientQuotasResponseData.ValueData::value).findFirst().orElse(Long.MAX_VALUE));
    }
}
