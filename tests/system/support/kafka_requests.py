"""Builds kafka-python's requests for `wire`, in versions that every release of Ottla and Kafka 4 accept."""

import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from kafka.protocol.admin import CreateTopicsRequest, DeleteTopicsRequest, DescribeProducersRequest
from kafka.protocol.consumer import FetchRequest, ListOffsetsRequest, OffsetCommitRequest, OffsetFetchRequest
from kafka.protocol.metadata import FindCoordinatorRequest, MetadataRequest
from kafka.protocol.producer import InitProducerIdRequest, ProduceRequest
from kafka.record.default_records import DefaultRecordBatchBuilder

TIMEOUT_MS = 30_000


def batch(pairs: Iterable[tuple[bytes | None, bytes | None]], timestamp: int | None = None, producer_id: int = -1, first_sequence: int = 0) -> bytes:
    """A batch of (key, value) pairs. With a producer id, it has epoch 0 and begins at `first_sequence`."""
    epoch, sequence = (0, first_sequence) if producer_id >= 0 else (-1, -1)
    builder = DefaultRecordBatchBuilder(2, 0, False, producer_id, epoch, sequence, 1 << 24)
    for index, (key, value) in enumerate(pairs):
        builder.append(index, timestamp=timestamp or int(time.time() * 1000), key=key, value=value, headers=[])
    return bytes(builder.build())


def produce(topic: str, batches: Mapping[int, bytes], acks: int = -1, timeout_ms: int = TIMEOUT_MS) -> Any:
    kind = ProduceRequest.TopicProduceData
    data = [kind.PartitionProduceData(index=index, records=records) for index, records in batches.items()]
    return ProduceRequest(version=7, transactional_id=None, acks=acks, timeout_ms=timeout_ms, topic_data=[kind(name=topic, partition_data=data)])


def fetch(topic: str, offsets: Mapping[int, int], wait_ms: int = 0, min_bytes: int = 1, partition_bytes: int = 1 << 20, read_committed: bool = False) -> Any:
    kind = FetchRequest.FetchTopic
    partitions = [kind.FetchPartition(partition=index, fetch_offset=offset, partition_max_bytes=partition_bytes) for index, offset in offsets.items()]
    limits = {"max_wait_ms": wait_ms, "min_bytes": min_bytes, "max_bytes": 50 << 20}
    return FetchRequest(version=6, replica_id=-1, isolation_level=int(read_committed), topics=[kind(topic=topic, partitions=partitions)], **limits)


def list_offset(topic: str, partition: int, timestamp: int) -> Any:
    """A timestamp of -2 asks for the log start offset, and -1 for the high watermark."""
    kind = ListOffsetsRequest.ListOffsetsTopic
    partitions = [kind.ListOffsetsPartition(partition_index=partition, timestamp=timestamp)]
    return ListOffsetsRequest(version=1, replica_id=-1, topics=[kind(name=topic, partitions=partitions)])


def metadata(topics: Sequence[str] | None = None) -> Any:
    """None asks for all topics."""
    wanted = topics and [MetadataRequest.MetadataRequestTopic(name=name) for name in topics]
    return MetadataRequest(version=4, topics=wanted, allow_auto_topic_creation=False)


def create_topics(names: Iterable[str], assignment: Sequence[Sequence[int]], configs: Mapping[str, object], timeout_ms: int = TIMEOUT_MS) -> Any:
    """The assignment lists each partition's replicas."""
    kind = CreateTopicsRequest.CreatableTopic
    assignments = [kind.CreatableReplicaAssignment(partition_index=index, broker_ids=list(replicas)) for index, replicas in enumerate(assignment)]
    entries = [kind.CreatableTopicConfig(name=key, value=str(value)) for key, value in configs.items()]
    topics = [kind(name=name, num_partitions=-1, replication_factor=-1, assignments=assignments, configs=entries) for name in names]
    return CreateTopicsRequest(version=4, topics=topics, timeout_ms=timeout_ms, validate_only=False)


def delete_topics(names: Iterable[str], timeout_ms: int = TIMEOUT_MS) -> Any:
    return DeleteTopicsRequest(version=1, topic_names=list(names), timeout_ms=timeout_ms)


def init_producer_id() -> Any:
    return InitProducerIdRequest(version=1, transactional_id=None, transaction_timeout_ms=TIMEOUT_MS)


def describe_producers(topic: str, partitions: Iterable[int]) -> Any:
    return DescribeProducersRequest(version=0, topics=[DescribeProducersRequest.TopicRequest(name=topic, partition_indexes=list(partitions))])


def find_coordinator(group: str) -> Any:
    return FindCoordinatorRequest(version=1, key=group, key_type=0)


def commit_offsets(group: str, topic: str, offsets: Iterable[int]) -> Any:
    """Commits an offset for each partition from 0 on, without being a member of the group."""
    kind = OffsetCommitRequest.OffsetCommitRequestTopic
    partitions = [kind.OffsetCommitRequestPartition(partition_index=index, committed_offset=offset, committed_metadata="") for index, offset in enumerate(offsets)]
    return OffsetCommitRequest(version=5, group_id=group, generation_id_or_member_epoch=-1, member_id="", topics=[kind(name=topic, partitions=partitions)])


def fetch_offset(group: str, topic: str, partition: int) -> Any:
    topics = [OffsetFetchRequest.OffsetFetchRequestTopic(name=topic, partition_indexes=[partition])]
    return OffsetFetchRequest(version=1, group_id=group, topics=topics)
