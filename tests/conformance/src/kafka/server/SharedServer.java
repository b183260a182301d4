package kafka.server;

import io.ottla.conformance.MetadataViews;
import io.ottla.conformance.OttlaNode;
import java.net.InetSocketAddress;
import java.util.Collection;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import kafka.raft.KafkaRaftManager;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.metadata.properties.MetaPropertiesEnsemble;
import org.apache.kafka.server.ServerSocketFactory;

/** Replaces Kafka's class of this name. The harnesses create one for each node, and pass it to the node's broker and controller. */
public class SharedServer {
    final OttlaNode node;
    private final MetaPropertiesEnsemble directories;

    public SharedServer(KafkaConfig config, MetaPropertiesEnsemble directories, Time time, Metrics metrics,
            CompletableFuture<Map<Integer, InetSocketAddress>> voters, Collection<InetSocketAddress> bootstrapServers,
            FaultHandlerFactory faults, ServerSocketFactory sockets) {
        this.directories = directories;
        node = new OttlaNode(config, directories, voters, sockets);
    }

    public MetaPropertiesEnsemble metaPropsEnsemble() { return directories; }

    public KafkaConfig controllerConfig() { return node.config(); }

    public MetadataLoader loader() { return MetadataViews.loader(node); }

    public KafkaRaftManager<?> raftManager() { return MetadataViews.raftManager(node); }

    public void stopForBroker() { node.stop(); }

    public void stopForController() { node.stop(); }
}
