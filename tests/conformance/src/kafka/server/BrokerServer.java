package kafka.server;

import io.ottla.conformance.MetadataViews;
import io.ottla.conformance.OttlaNode;
import org.apache.kafka.metadata.KRaftMetadataCache;

/** Replaces Kafka's class of this name with an Ottla process. */
public record BrokerServer(SharedServer sharedServer) implements KafkaBroker {
    @Override
    public OttlaNode node() { return sharedServer.node; }

    @Override
    public KRaftMetadataCache metadataCache() { return MetadataViews.cache(node()); }
}
