package io.ottla.conformance;

import java.io.IOException;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import kafka.server.KafkaApis;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.internals.Topic;
import org.apache.kafka.common.message.DescribeConfigsRequestData;
import org.apache.kafka.common.message.DescribeConfigsResponseData;
import org.apache.kafka.common.message.DescribeQuorumResponseData;
import org.apache.kafka.common.message.MetadataRequestData;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseTopic;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.requests.DescribeConfigsResponse.ConfigSource;
import org.apache.kafka.common.requests.DescribeQuorumRequest;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.metadata.LeaderRecoveryState;
import org.apache.kafka.raft.KafkaRaftClient;
import org.apache.kafka.raft.LeaderAndEpoch;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.raft.RaftLog;
import org.apache.kafka.test.TestUtils;

/** Answers the test utilities' questions about a node's metadata with requests to that node. */
public final class MetadataViews {
    private MetadataViews() {}

    public static KRaftMetadataCache cache(OttlaNode node) {
        return new View<>(KRaftMetadataCache.class)
                .with("contains", call -> topic(node, call.getArgument(0)).isPresent())
                .with("numPartitions", call -> topic(node, call.getArgument(0)).map(topic -> topic.partitions().size()))
                .with("hasAliveBroker", call -> brokers(node).containsKey(call.<Integer>getArgument(0)))
                .with("getAliveBrokerNode", call -> Optional.ofNullable(brokers(node).get(call.<Integer>getArgument(0))))
                .with("getLeaderAndIsr", call -> partition(node, new TopicPartition(call.getArgument(0), call.getArgument(1)))
                        .map(state -> new LeaderAndIsr(state.leaderId(), state.leaderEpoch(), state.isrNodes(), LeaderRecoveryState.RECOVERED, 0)))
                .with("getPartitionLeaderEndpoint", call -> partition(node, new TopicPartition(call.getArgument(0), call.getArgument(1)))
                        .map(MetadataResponsePartition::leaderId).map(brokers(node)::get))
                .with("getPartitionReplicaEndpoints", call -> {
                    Map<Integer, Node> brokers = brokers(node);
                    brokers.keySet().retainAll(partition(node, call.getArgument(0)).orElseThrow().replicaNodes());
                    return brokers;
                })
                .with("topicConfig", call -> topicConfig(node, call.getArgument(0), true))
                .build();
    }

    public static Controller controller(OttlaNode node) {
        return new View<>(Controller.class)
                .with("isActive", call -> quorum(node).leaderId() == node.id())
                .with("waitForReadyBrokers", call -> {
                    TestUtils.waitForCondition(() -> brokers(node).size() >= call.<Integer>getArgument(0), "Too few brokers are ready");
                    return CompletableFuture.completedFuture(null);
                })
                .with("findAllTopicIds", call -> CompletableFuture.completedFuture(topicIds(node)))
                .with("findTopicIds", call -> {
                    Map<String, Uuid> ids = topicIds(node);
                    return CompletableFuture.completedFuture(call.<Collection<String>>getArgument(1).stream()
                            .collect(Collectors.toMap(name -> name, name -> ResultOrError.of(ids.get(name)))));
                })
                .build();
    }

    /** The utilities wait until each broker's {@link #loader} has reached the end of this log. */
    public static KafkaRaftManager<?> raftManager(OttlaNode node) {
        RaftLog log = new View<>(RaftLog.class).with("endOffset", call -> new LogOffsetMetadata(quorum(node).highWatermark())).build();
        return new View<>(KafkaRaftManager.class).with("raftLog", call -> log).with("client", call -> raftClient(node)).build();
    }

    private static KafkaRaftClient<?> raftClient(OttlaNode node) {
        return new View<>(KafkaRaftClient.class).with("leaderAndEpoch", call -> {
            var quorum = quorum(node);
            return new LeaderAndEpoch(quorum.leaderId() < 0 ? OptionalInt.empty() : OptionalInt.of(quorum.leaderId()), quorum.leaderEpoch());
        }).build();
    }

    public static MetadataLoader loader(OttlaNode node) {
        return new View<>(MetadataLoader.class).with("lastAppliedOffset", call -> node.broker().get("/metrics").lines()
                .filter(line -> line.startsWith("ottla_metadata_applied_offset"))
                .map(line -> Long.parseLong(line.substring(line.lastIndexOf(' ') + 1))).findFirst().orElseThrow()).build();
    }

    public static SocketServer socketServer(OttlaNode node) {
        return new View<>(SocketServer.class)
                .with("boundPort", call -> node.port(call.<ListenerName>getArgument(0).value()))
                .with("config", call -> node.config())
                .build();
    }

    public static KafkaApis apis(OttlaNode node) {
        return new View<>(KafkaApis.class)
                .with("brokerId", call -> node.id())
                .with("metadataCache", call -> cache(node))
                .with("authorizerPlugin", call -> SecurityViews.authorizer(node))
                .with("isConsumerGroupProtocolEnabled", call -> node.config().getList("group.coordinator.rebalance.protocols").contains("consumer"))
                .build();
    }

    /** The utilities create the offsets topic themselves, with these settings. */
    public static GroupCoordinator groupCoordinator(OttlaNode node) {
        String segmentBytes = node.config().getInt("offsets.topic.segment.bytes").toString();
        return new View<>(GroupCoordinator.class).with("groupMetadataTopicConfigs",
                call -> Map.of("cleanup.policy", "compact", "compression.type", "producer", "segment.bytes", segmentBytes)).build();
    }

    static Optional<MetadataResponsePartition> partition(OttlaNode node, TopicPartition partition) throws IOException {
        return topic(node, partition.topic()).stream().flatMap(topic -> topic.partitions().stream())
                .filter(state -> state.partitionIndex() == partition.partition()).findFirst();
    }

    static Properties topicConfig(OttlaNode node, String topic, boolean onlyOverrides) throws IOException {
        DescribeConfigsResponseData response = node.send(new DescribeConfigsRequestData().setResources(List.of(
                new DescribeConfigsRequestData.DescribeConfigsResource().setResourceType(ConfigResource.Type.TOPIC.id())
                        .setResourceName(topic).setConfigurationKeys(null))), 4);
        var values = new Properties();
        for (var entry : response.results().get(0).configs()) {
            if (entry.value() != null && (!onlyOverrides || entry.configSource() == ConfigSource.TOPIC_CONFIG.id())) {
                values.put(entry.name(), entry.value());
            }
        }
        return values;
    }

    private static MetadataResponseData metadata(OttlaNode node) throws IOException {
        return node.send(new MetadataRequestData().setTopics(null), 12);
    }

    private static Optional<MetadataResponseTopic> topic(OttlaNode node, String name) throws IOException {
        return Optional.ofNullable(metadata(node).topics().find(name));
    }

    private static Map<String, Uuid> topicIds(OttlaNode node) throws IOException {
        return metadata(node).topics().stream().collect(Collectors.toMap(MetadataResponseTopic::name, MetadataResponseTopic::topicId));
    }

    private static Map<Integer, Node> brokers(OttlaNode node) throws IOException {
        return metadata(node).brokers().stream().map(broker -> new Node(broker.nodeId(), broker.host(), broker.port(), broker.rack()))
                .collect(Collectors.toMap(Node::id, broker -> broker));
    }

    private static DescribeQuorumResponseData.PartitionData quorum(OttlaNode node) throws IOException {
        DescribeQuorumResponseData response = node.send(DescribeQuorumRequest.singletonRequest(Topic.CLUSTER_METADATA_TOPIC_PARTITION), 2);
        Connection.check(response.errorCode(), response.errorMessage());
        return response.topics().get(0).partitions().get(0);
    }
}
