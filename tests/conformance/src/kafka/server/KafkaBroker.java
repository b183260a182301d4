package kafka.server;

import io.ottla.conformance.LogViews;
import io.ottla.conformance.MetadataViews;
import io.ottla.conformance.OttlaNode;
import io.ottla.conformance.QuotaViews;
import io.ottla.conformance.SecurityViews;
import java.time.Duration;
import kafka.network.SocketServer;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.MetadataCache;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.quota.QuotaFactory.QuotaManagers;
import org.apache.kafka.storage.internals.log.LogManager;
import scala.Option;

/** Replaces Kafka's interface of this name. A test that calls one of its other methods ends with NoSuchMethodError. */
public interface KafkaBroker {
    OttlaNode node();

    MetadataCache metadataCache();

    default void startup() { node().start(); }

    default void shutdown() { node().stop(); }

    default void shutdown(Duration timeout) { node().stop(); }

    default void awaitShutdown() { node().awaitExit(); }

    default boolean isShutdown() { return !node().isRunning(); }

    default BrokerState brokerState() { return isShutdown() ? BrokerState.NOT_RUNNING : BrokerState.RUNNING; }

    default KafkaConfig config() { return node().config(); }

    default String clusterId() { return node().clusterId(); }

    default int boundPort(ListenerName listener) { return node().port(listener.value()); }

    default SocketServer socketServer() { return MetadataViews.socketServer(node()); }

    default KafkaApis dataPlaneRequestProcessor() { return MetadataViews.apis(node()); }

    default GroupCoordinator groupCoordinator() { return MetadataViews.groupCoordinator(node()); }

    default LogManager logManager() { return LogViews.logManager(node()); }

    default ReplicaManager replicaManager() { return LogViews.replicaManager(node()); }

    default Option<Plugin<Authorizer>> authorizerPlugin() { return SecurityViews.authorizer(node()); }

    default QuotaManagers quotaManagers() { return QuotaViews.managers(node()); }

    default CredentialProvider credentialProvider() { return SecurityViews.credentials(node()); }

    default DelegationTokenCache tokenCache() { return SecurityViews.tokens(node()); }
}
