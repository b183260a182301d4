"""Stages each cause of lag with librdkafka, and checks what `ottla groups lag` and the doctor say. It takes two minutes."""

import contextlib
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from queues.commands import ottla, started
from support.cluster import Cluster
from support.waiting import poll

pytestmark = pytest.mark.slow

TIMEOUT = 300.0
# Each group's topic and expected cause.
GROUPS = {
    "archiver": ("orders", "no member"),
    "billing": ("orders", "stuck partition"),
    "mailer": ("orders", "repeated rebalances"),
    "ledger": ("transfers", "open transaction"),
    "exporter": ("orders", "quota"),
    "sessions": ("clicks", "hot partition"),
    "indexer": ("orders", "too slow"),
    "shipping": ("orders", None),
    "importer": ("history", "too slow"),
    "auditor": ("history", "never committed"),
}
SECONDS_PER_RECORD = {"mailer": 1.0, "sessions": 0.5, "indexer": 0.5, "importer": 0.5, "auditor": TIMEOUT}
WITHOUT_OFFSETS = ("ledger", "auditor")
# The partition and offset that billing cannot process.
POISON = (1, 7)


def produce(cluster: Cluster, stop: threading.Event) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    while not stop.wait(1):
        for number in range(6):
            producer.produce("orders", b"order " * 100, partition=number % 3)
            producer.produce("clicks", b"click", partition=2 if number else 0)
        producer.flush()


def consume(cluster: Cluster, group: str, stop: threading.Event) -> None:
    topic, _ = GROUPS[group]
    settings = {"bootstrap.servers": cluster.bootstrap, "group.id": group, "client.id": f"{group}-1", "enable.auto.offset.store": "false", "auto.offset.reset": "earliest"}
    while not stop.is_set():
        restart_at = time.monotonic() + (10 if group == "mailer" else float("inf"))
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.subscribe([topic])
            while not stop.is_set() and time.monotonic() < restart_at:
                record = consumer.poll(0.5)
                if record is None or record.error():
                    continue
                if group == "billing" and (record.partition(), record.offset()) == POISON:
                    consumer.pause([TopicPartition(topic, POISON[0])])
                elif not stop.wait(SECONDS_PER_RECORD.get(group, 0)):
                    consumer.store_offsets(record)


@contextlib.contextmanager
def staged(cluster: Cluster) -> Iterator[None]:
    for topic in {topic for topic, _ in GROUPS.values()}:
        ottla(cluster, f"topics create {topic} --partitions 3")
    for group, (topic, _) in GROUPS.items():
        if group not in WITHOUT_OFFSETS:
            ottla(cluster, f"groups reset-offsets {group} --topic {topic} --to-earliest --execute")
    ottla(cluster, "quotas set --client exporter-1 consumer_byte_rate=500")
    backlog = Producer({"bootstrap.servers": cluster.bootstrap})
    for number in range(3000):
        backlog.produce("history", b"event", partition=number % 3)
    backlog.flush()
    unfinished = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "bank", "transaction.timeout.ms": 900_000})
    unfinished.init_transactions()
    unfinished.begin_transaction()
    unfinished.produce("transfers", b"never committed", partition=0)
    unfinished.flush()
    stop = threading.Event()
    with ThreadPoolExecutor(len(GROUPS)) as pool:
        clients = [pool.submit(consume, cluster, group, stop) for group in GROUPS if group != "archiver"]
        clients.append(pool.submit(produce, cluster, stop))
        try:
            yield
        finally:
            stop.set()
            for client in clients:
                client.result()


def check(cluster: Cluster) -> None:
    expected = {group: cause for group, (_, cause) in GROUPS.items()}

    def causes() -> dict[str, str | None]:
        return {row["group"]: row["cause"] for row in cluster.rows("groups", "lag")}

    assert poll(lambda: causes() == expected, TIMEOUT), causes()
    table, report = ottla(cluster, "groups lag"), ottla(cluster, "doctor", check=False)
    print(table, report, sep="\n")
    assert "orders-1 has stayed at offset 7" in table and "client billing-1 on " in table
    assert "Group billing is" in report and cluster.is_healthy()


def test_each_cause_of_lag_is_named() -> None:
    with started(3) as cluster, staged(cluster):
        check(cluster)
