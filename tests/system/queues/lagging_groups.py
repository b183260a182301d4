"""Healthy and faulty applications, written with librdkafka."""

import contextlib
import math
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from confluent_kafka import Consumer, Producer, TopicPartition

from queues.commands import ottla
from support.cluster import Cluster


@dataclass(frozen=True)
class Group:
    """An application. All times are in seconds."""

    cause: str | None = None
    topic: str = "orders"
    commit_every: int = 5
    time_per_record: float = 0
    # It starts once per `start_every`, and stops after `run_for`.
    start_every: int = 0
    run_for: float = math.inf
    is_member: bool = True
    has_offsets: bool = True
    has_poison: bool = False
    settings: dict[str, str] = field(default_factory=dict)

    @property
    def cycle(self) -> int:
        return max(self.commit_every, self.start_every, TRANSACTION_SECONDS.get(self.topic, 0))


TRANSACTION_SECONDS = {"short": 1, "medium": 30, "long": 60, "unfinished": 3600}
TOPIC_OPTIONS = {
    "compacted": "--config cleanup.policy=compact --config segment.ms=30000",
    "delayed": "--config ottla.delivery.delay.ms=60000",
}
# The partition and offset that some consumers cannot process.
POISON = (1, 7)
GROUPS = {
    "prompt": Group(),
    "pattern-848": Group(topic="^ord.*", has_offsets=False, settings={"group.protocol": "consumer"}),
    "batch-60": Group(start_every=60, run_for=8),
    "batch-120": Group(start_every=120, run_for=8),
    "dropped-topic": Group(),
    "dropped-topic-848": Group(settings={"group.protocol": "consumer"}),
    "cache": Group(has_offsets=False, settings={"enable.auto.commit": "false"}),
    "at-idle-end": Group(topic="history", has_offsets=False, settings={"auto.offset.reset": "latest"}),
    "transactions-1": Group(topic="short"),
    "transactions-30": Group(topic="medium"),
    "transactions-60": Group(topic="long"),
    "commits-60": Group(commit_every=60),
    "commits-120": Group(commit_every=120),
    "manual-10": Group(commit_every=10, is_member=False),
    "manual-60": Group(commit_every=60, is_member=False),
    "manual-120": Group(commit_every=120, is_member=False),
    "compacted": Group(topic="compacted"),
    "delayed": Group(topic="delayed"),
    "archiver": Group("no member", run_for=0),
    "billing": Group("stuck partition", has_poison=True),
    "mailer": Group("repeated rebalances", time_per_record=1, run_for=10),
    "ledger": Group("open transaction", topic="unfinished", has_offsets=False),
    "exporter": Group("quota", settings={"max.partition.fetch.bytes": "2000"}),
    "sessions": Group("hot partition", topic="clicks", time_per_record=0.5),
    "indexer": Group("too slow", time_per_record=0.5),
    "importer": Group("too slow", topic="history", time_per_record=0.5, settings={"max.partition.fetch.bytes": "1000"}),
    "slow-billing": Group("stuck partition", has_poison=True, time_per_record=0.5),
}


def produce(cluster: Cluster, stop: threading.Event) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    while not stop.wait(1):
        for number in range(6):
            producer.produce("orders", b"order " * 100, partition=number % 3)
            producer.produce("clicks", b"click", partition=2 if number else 0)
        for topic in TOPIC_OPTIONS:
            producer.produce(topic, b"value", key=b"key")
        producer.flush()


def produce_transactions(cluster: Cluster, topic: str, stop: threading.Event) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": topic, "transaction.timeout.ms": 1_200_000})
    producer.init_transactions()
    while not stop.is_set():
        producer.begin_transaction()
        for _ in range(TRANSACTION_SECONDS[topic]):
            producer.produce(topic, b"transfer", partition=0)
            if stop.wait(1):
                break
        producer.commit_transaction()


def consume(cluster: Cluster, name: str, stop: threading.Event) -> None:
    group = GROUPS[name]
    settings = {
        "bootstrap.servers": cluster.bootstrap,
        "group.id": name,
        "client.id": f"{name}-1",
        "enable.auto.offset.store": "false",
        "auto.offset.reset": "earliest",
        "auto.commit.interval.ms": group.commit_every * 1000,
        "fetch.wait.max.ms": 2000,
    }
    while group.run_for and not stop.is_set():
        began = time.monotonic()
        with contextlib.closing(Consumer(settings | group.settings)) as consumer:
            if group.is_member:
                consumer.subscribe([group.topic])
            else:
                consumer.assign([TopicPartition(group.topic, index) for index in range(3)])
            while not stop.is_set() and time.monotonic() < began + group.run_for:
                record = consumer.poll(1)
                if record is None or record.error():
                    continue
                if group.has_poison and (record.partition(), record.offset()) == POISON:
                    consumer.pause([TopicPartition(group.topic, POISON[0])])
                elif not stop.wait(group.time_per_record):
                    consumer.store_offsets(record)
        stop.wait(began + group.start_every - time.monotonic())


@contextlib.contextmanager
def running(cluster: Cluster) -> Iterator[None]:
    for topic in ("orders", "clicks", "history", *TRANSACTION_SECONDS, *TOPIC_OPTIONS):
        ottla(cluster, f"topics create {topic} --partitions 3 {TOPIC_OPTIONS.get(topic, '')}")
    for name, group in GROUPS.items():
        dropped = "--topic clicks" if name.startswith("dropped-topic") else ""
        if group.has_offsets:
            ottla(cluster, f"groups reset-offsets {name} --topic {group.topic} {dropped} --to-earliest --execute")
    ottla(cluster, "quotas set --client exporter-1 consumer_byte_rate=500")
    backlog = Producer({"bootstrap.servers": cluster.bootstrap, "batch.num.messages": 50})
    for number in range(3000):
        backlog.produce("history", b"event", partition=number % 3)
    backlog.flush()
    stop = threading.Event()
    with ThreadPoolExecutor(len(GROUPS) + len(TRANSACTION_SECONDS) + 1) as pool:
        clients = [pool.submit(consume, cluster, name, stop) for name in GROUPS]
        clients += [pool.submit(produce_transactions, cluster, topic, stop) for topic in TRANSACTION_SECONDS]
        clients.append(pool.submit(produce, cluster, stop))
        try:
            yield
        finally:
            stop.set()
            for client in clients:
                client.result()
