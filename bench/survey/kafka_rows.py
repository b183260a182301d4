"""The rows that use only Kafka's protocol, and so run on Apache Kafka too."""

import time
from dataclasses import replace
from functools import partial

from ..compare.keyed.runner import await_condition, is_listening
from .rows import Measure, row
from .target import RECORD_BYTES, Sample, Target


@row("write", "p50 of one record", (1, 8), "waiting clients", kafka=True)
def write(target: Target, clients: int) -> Measure:
    return partial(target.repeat, "produce", target.topic(4), 4, as_p50=True, clients=clients)


@row("commit", "p50 of an offset commit", (1, 8), "waiting clients", kafka=True)
def commit(target: Target, clients: int) -> Measure:
    return partial(target.repeat, "commit", target.topic(), as_p50=True, clients=clients, groups=50)


@row("transaction", "a transaction of one producer", (1, 10), "partitions", kafka=True)
def transaction(target: Target, partitions: int) -> Measure:
    return partial(target.repeat, "transact", target.topic(partitions), partitions)


@row("exactly-once", "a transaction that reads and writes", (10, 100), "records", kafka=True)
def exactly_once(target: Target, records: int) -> Measure:
    return partial(target.repeat, "transform", target.filled(target.scaled(100_000), 4), 4, records=records)


@row("share", "a record of a share group", (1, 500), "records in a fetch", kafka=True)
def share(target: Target, per_fetch: int) -> Measure:
    # A fetch acquires whole batches. Half of the records are enough for the first fetches, which are not measured.
    records = target.scaled(4_000) * min(per_fetch, 100)
    topic = target.filled(2 * records + 10 * per_fetch, 4, min(per_fetch, 100))
    return partial(target.repeat, "share", topic, records=per_fetch, units=records)


@row("topic-gzip", "a record that the broker compresses", (20, 200), "records in a batch", kafka=True)
def topic_gzip(target: Target, records: int) -> Measure:
    return partial(target.repeat, "produce", target.topic(4, config="compression.type=gzip"), 4, clients=8, records=records)


@row("read", "1 MB in the page cache", (100, 1000), "MB", kafka=True)
def read(target: Target, megabytes: int) -> Measure:
    topic = target.filled(target.scaled(megabytes * 10**6 // RECORD_BYTES))

    def drain() -> float:
        deadline, read = time.monotonic() + target.seconds, 0.0
        while time.monotonic() < deadline:
            read += target.deployment.client.drain(topic)["read"] / 1e6
        return read

    return partial(target.timed, drain)


@row("create-topic", "a topic of ten partitions", (10, 100), "topics", kafka=True, spoils=True)
def create_topic(target: Target, topics: int) -> Measure:
    def measure() -> Sample:
        name = target.deployment.new_topic_name()
        return target.repeat("create", name, 10, create_replicas=target.cluster.brokers, units=target.scaled(topics))

    return measure


def on_many_partitions(operation: str, target: Target, size: int) -> Measure:
    partitions = target.scaled(size)
    return partial(target.repeat, operation, target.filled(partitions, partitions, 1), partitions)


row("metadata", "Metadata of all topics", (500, 5000), "partitions", kafka=True, spoils=True)(partial(on_many_partitions, "metadata"))
row("list-offsets", "ListOffsets by time", (500, 5000), "partitions", kafka=True, spoils=True)(partial(on_many_partitions, "list-offsets"))


def commit_groups(target: Target, groups: int) -> str:
    """Gives that many groups an offset in each of ten partitions, and returns the topic."""
    topic = target.filled(100, 10, 1)
    target.repeat("commit", topic, 10, groups=groups, clients=32, units=groups)
    return topic


@row("describe-groups", "DescribeGroups of all groups", (1000, 10_000), "groups", kafka=True, spoils=True)
def describe_groups(target: Target, size: int) -> Measure:
    groups = target.scaled(size)
    return partial(target.repeat, "describe-groups", commit_groups(target, groups), groups=groups)


@row("restart", "a start after kill -9 of all nodes", (500, 5000), "partitions", kafka=True, spoils=True)
def restart(target: Target, size: int) -> Measure:
    cluster, partitions = target.cluster, target.scaled(size)
    topic = target.filled(partitions, partitions, 1)

    def start() -> float:
        for broker in range(1, cluster.brokers + 1):
            cluster.restart(broker)
        await_condition(cluster, "listen", lambda: all(is_listening(cluster.base_port + at) for at in range(cluster.brokers)))
        target.repeat("list-offsets", topic, partitions, units=1)
        return 1

    def measure() -> Sample:
        cluster.kill()
        # A JVM that starts always compiles, so no warm-up would end that.
        return replace(target.timed(start, are_nodes_new=True), jit_share=0)

    return measure
