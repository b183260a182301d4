package kafka.server;

import io.ottla.conformance.MetadataViews;
import io.ottla.conformance.OttlaNode;
import io.ottla.conformance.QuotaViews;
import io.ottla.conformance.SecurityViews;
import java.util.concurrent.CompletableFuture;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.metadata.KafkaConfigSchema;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.quota.QuotaFactory.QuotaManagers;
import scala.Option;

/** Replaces Kafka's class of this name with an Ottla process. */
public class ControllerServer {
    private final SharedServer shared;
    private final OttlaNode node;

    public ControllerServer(SharedServer shared, KafkaConfigSchema schema, BootstrapMetadata bootstrap) {
        this.shared = shared;
        node = shared.node;
        node.setBootstrapMetadata(bootstrap);
    }

    public void startup() { node.start(); }

    public void shutdown() { node.stop(); }

    public void awaitShutdown() { node.awaitExit(); }

    public SharedServer sharedServer() { return shared; }

    public KafkaConfig config() { return node.config(); }

    public String clusterId() { return node.clusterId(); }

    public CompletableFuture<Integer> socketServerFirstBoundPortFuture() {
        return CompletableFuture.completedFuture(node.port(config().controllerListenerNames().get(0)));
    }

    public SocketServer socketServer() { return MetadataViews.socketServer(node); }

    public Controller controller() { return MetadataViews.controller(node); }

    public KafkaRaftManager<?> raftManager() { return MetadataViews.raftManager(node); }

    public QuotaManagers quotaManagers() { return QuotaViews.managers(node); }

    public Option<Plugin<Authorizer>> authorizerPlugin() { return SecurityViews.authorizer(node); }
}
