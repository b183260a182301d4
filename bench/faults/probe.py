"""Single requests to the running brokers. They show the cluster's state without a client's timeouts and backoff."""

import itertools
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from support import kafka_requests, wire
from support.waiting import wait_for

from .cluster import CLIENT_PORT, Cluster
from .network import MACHINES, address

PARTITIONS = range(len(MACHINES))
_TOPIC_ALREADY_EXISTS = 36


@dataclass(frozen=True)
class Partition:
    leader: int
    replicas: frozenset[int]
    isr: frozenset[int]


def _ask(broker: int, request: object) -> Any:
    """None if there is no response."""
    try:
        return wire.send(f"{address(broker)}:{CLIENT_PORT}", request, kafka_requests.TIMEOUT_MS / 1000)
    except OSError:
        return None


def produce(broker: int, topic: str, indexes: Iterable[int]) -> dict[int, int]:
    """Sends each partition a record with acks=all, and returns their error codes. Empty if there is no response."""
    batch = kafka_requests.batch([(None, b"%d" % (time.time() * 1000))])
    response = _ask(broker, kafka_requests.produce(topic, dict.fromkeys(indexes, batch)))
    return {each.index: each.error_code for each in response.responses[0].partition_responses} if response else {}


def write(cluster: Cluster, topic: str, partition: int) -> bool:
    """Whether any broker acknowledges a record with acks=all."""
    brokers = sorted(cluster.brokers(), key=lambda broker: broker != MACHINES[partition])
    return any(produce(broker, topic, [partition]).get(partition) == 0 for broker in brokers)


def partitions(broker: int, topic: str) -> dict[int, Partition]:
    """Empty if the broker does not answer or does not know the topic."""
    response = _ask(broker, kafka_requests.metadata([topic]))
    return {
        each.partition_index: Partition(each.leader_id, frozenset(each.replica_nodes), frozenset(each.isr_nodes))
        for each in (response.topics[0].partitions if response else [])
    }


def wait_until_in_sync(cluster: Cluster, topic: str) -> None:
    def is_in_sync(broker: int) -> bool:
        return [each.isr for each in partitions(broker, topic).values()] == [frozenset(MACHINES)] * len(PARTITIONS)

    wait_for(f"all replicas of {topic} to be in sync", lambda: all(map(is_in_sync, cluster.brokers())))


def create_topic(cluster: Cluster, topic: str, configs: Mapping[str, str] = {}) -> None:
    """Returns when the topic is in sync and writable. Partition N prefers broker N + 1 as its leader."""
    assignment = [MACHINES[n:] + MACHINES[:n] for n in PARTITIONS]
    request = kafka_requests.create_topics([topic], assignment, {"min.insync.replicas": "2", **configs})

    def is_created() -> bool:
        response = _ask(cluster.brokers()[0], request)
        return bool(response and response.topics[0].error_code in (0, _TOPIC_ALREADY_EXISTS))

    wait_for(f"the creation of {topic}", is_created, pause=0.2)
    wait_until_in_sync(cluster, topic)
    wait_for(f"a write to each partition of {topic}", lambda: all(write(cluster, topic, n) for n in PARTITIONS))


def group_coordinated_by(broker: int, prefix: str) -> str:
    """The name of a group whose coordinator is this broker."""
    numbers, name = itertools.count(), ""

    def next_name_fits() -> bool:
        nonlocal name
        name = f"{prefix}-{next(numbers)}"
        response = _ask(broker, kafka_requests.find_coordinator(name))
        return bool(response and not response.error_code and response.node_id == broker)

    wait_for(f"a group on broker {broker}", next_name_fits)
    return name
