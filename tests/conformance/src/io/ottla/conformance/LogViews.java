package io.ottla.conformance;

import java.io.File;
import java.io.IOException;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Stream;
import kafka.cluster.Partition;
import kafka.server.ReplicaManager;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsTopic;
import org.apache.kafka.common.message.ListOffsetsResponseData;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.storage.internals.log.LogConfig;
import org.apache.kafka.storage.internals.log.LogManager;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;
import scala.jdk.javaapi.OptionConverters;

/** Answers the test utilities' questions about a broker's replicas, from its directories and with requests. */
public final class LogViews {
    private LogViews() {}

    public static LogManager logManager(OttlaNode node) {
        return new View<>(LogManager.class)
                .with("getLog", call -> log(node, call.getArgument(0), call.getArguments().length > 1 && call.<Boolean>getArgument(1)))
                .with("liveLogDirs", call -> node.config().logDirs().stream().map(File::new).toList())
                .build();
    }

    public static ReplicaManager replicaManager(OttlaNode node) {
        return new View<>(ReplicaManager.class)
                .with("logManager", call -> logManager(node))
                .with("metadataCache", call -> MetadataViews.cache(node))
                .with("localLog", call -> OptionConverters.toScala(log(node, call.getArgument(0), false)))
                .with("localLogOrException", call -> log(node, call.getArgument(0), false).orElseThrow())
                .with("onlinePartition", call -> OptionConverters.toScala(partition(node, call.getArgument(0))))
                .build();
    }

    private static Optional<Partition> partition(OttlaNode node, TopicPartition partition) throws IOException {
        if (!node.isRunning()) {
            return Optional.empty();
        }
        return MetadataViews.partition(node, partition).flatMap(state -> log(node, partition, false).map(log -> new View<>(Partition.class)
                .with("getLeaderEpoch", call -> state.leaderEpoch())
                .with("inSyncReplicaIds", call -> Set.copyOf(state.isrNodes()))
                .with("leaderReplicaIdOpt", call -> Option.apply(state.leaderId()))
                .with("leaderLogIfLocal", call -> Option.apply(state.leaderId() == node.id() ? log : null))
                .build()));
    }

    private static Optional<UnifiedLog> log(OttlaNode node, TopicPartition partition, boolean isFuture) {
        return node.config().logDirs().stream().flatMap(directory -> files(new File(directory).getAbsoluteFile()))
                .filter(file -> isFuture ? file.getName().startsWith(partition + ".") && file.getName().endsWith("-future")
                        : file.getName().equals(partition.toString()))
                .findFirst().map(directory -> new View<>(UnifiedLog.class)
                        .with("dir", call -> directory)
                        .with("parentDir", call -> directory.getParent())
                        .with("size", call -> segments(directory).mapToLong(File::length).sum())
                        .with("numberOfSegments", call -> (int) segments(directory).count())
                        .with("logStartOffset", call -> offset(node, partition, ListOffsetsRequest.EARLIEST_TIMESTAMP))
                        .with("logEndOffset", call -> offset(node, partition, ListOffsetsRequest.LATEST_TIMESTAMP))
                        .with("config", call -> new LogConfig(MetadataViews.topicConfig(node, partition.topic(), false)))
                        .build());
    }

    private static long offset(OttlaNode node, TopicPartition partition, long timestamp) throws IOException {
        var topic = new ListOffsetsTopic().setName(partition.topic())
                .setPartitions(List.of(new ListOffsetsPartition().setPartitionIndex(partition.partition()).setTimestamp(timestamp)));
        ListOffsetsResponseData response =
                node.send(new ListOffsetsRequestData().setReplicaId(ListOffsetsRequest.DEBUGGING_REPLICA_ID).setTopics(List.of(topic)), 7);
        return response.topics().get(0).partitions().get(0).offset();
    }

    private static Stream<File> segments(File directory) { return files(directory).filter(file -> file.getName().endsWith(".log")); }

    private static Stream<File> files(File directory) { return Stream.ofNullable(directory.listFiles()).flatMap(Stream::of); }
}
