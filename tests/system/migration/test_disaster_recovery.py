"""Fails over, fails back and reverses between two Ottla clusters under load."""

import threading
import time
import uuid
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import NewTopic

from migration.clients import PARTITIONS, Clients, results
from migration.linked_cluster import LinkedCluster
from migration.records import Position, read_values, stored_batches
from support.site import retry_until
from support.waiting import TIMEOUT

pytestmark = pytest.mark.slow

TOPIC, GROUP = "orders", "billing"
RECORDS_PER_SECOND = 2000


class Writer(threading.Thread):
    """An idempotent producer that writes unique values until it is stopped."""

    def __init__(self, cluster: LinkedCluster) -> None:
        super().__init__(daemon=True)
        self.producer = Producer({"bootstrap.servers": cluster.bootstrap(), "enable.idempotence": True, "log_level": 0})
        self.acknowledged: dict[Position, bytes] = {}
        self.times: list[float] = []
        self.stopping = threading.Event()
        self.start()

    def run(self) -> None:
        while not self.stopping.wait(0.01):
            for number in range(RECORDS_PER_SECOND // 100):
                self.producer.produce(TOPIC, uuid.uuid4().hex, partition=number % PARTITIONS, on_delivery=self.on_delivery)
            self.producer.poll(0)

    def on_delivery(self, error: KafkaError | None, message: Message) -> None:
        if error is None:
            self.acknowledged[message.partition(), message.offset()] = message.value()
            self.times.append(time.monotonic())

    def wait_for_more(self, count: int) -> None:
        wanted = len(self.acknowledged) + count
        retry_until(f"{count} more acknowledgements", lambda: len(self.acknowledged) >= wanted)

    def stop(self, flush_seconds: float) -> None:
        """Stops writing, and gives up the records that are not acknowledged in time."""
        self.stopping.set()
        self.join()
        self.producer.flush(flush_seconds)
        self.producer.purge()
        self.producer.flush(0)


def consume(cluster: LinkedCluster, count: int) -> list[Position]:
    """Reads records in a group, commits, and leaves."""
    settings = {"group.id": GROUP, "auto.offset.reset": "earliest", "enable.auto.commit": False, "log_level": 0}
    consumer = Consumer(settings | {"bootstrap.servers": cluster.bootstrap()})
    consumer.subscribe([TOPIC])
    read: list[Position] = []

    def has_all() -> bool:
        messages = consumer.consume(min(count - len(read), 100_000), 0.5)
        read.extend((one.partition(), one.offset()) for one in messages if not one.error())
        return len(read) == count

    retry_until("the group's records", has_all)
    consumer.commit(asynchronous=False)
    consumer.close()
    return read


def committed_records(cluster: LinkedCluster) -> int:
    """The sum of the group's committed offsets."""
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap(), "group.id": GROUP, "enable.auto.commit": False})
    offsets = consumer.committed([TopicPartition(TOPIC, partition) for partition in range(PARTITIONS)], TIMEOUT)
    consumer.close()
    return sum(max(one.offset, 0) for one in offsets)


def turn(link_holder: LinkedCluster, peer: LinkedCluster) -> list[str]:
    return ["--peer-bootstrap-server", peer.bootstrap(), "--reverse-servers", link_holder.bootstrap()]


def check_diverged(west: LinkedCluster, east: LinkedCluster, missing: dict[Position, bytes]) -> None:
    """Checks that the stray replicas that the failback reported have the records that west lacks."""
    rows = west.mirror_rows("failback", "dr", "--yes", *turn(west, east))
    strays = {row["partition"]: list(stored_batches(Path(row["stray_replica"]))) for row in rows}
    for (partition, offset), value in missing.items():
        assert any(offset in batch.offsets and value in batch.data for batch in strays[partition]), (partition, offset)
    print(f"ok: all {len(missing):,} acknowledged records that west lacked are in the reported stray replicas", flush=True)


def switch(east: LinkedCluster, west: LinkedCluster) -> None:
    for cluster in (east, west):
        cluster.format_and_start()
    clients = Clients(east)
    results(clients.admin.create_topics([NewTopic(TOPIC, PARTITIONS, 3)]))
    first = Writer(east)
    west.mirror("create", "dr", "--source-servers", east.bootstrap())
    read = consume(east, 2 * RECORDS_PER_SECOND)
    first.wait_for_more(10 * RECORDS_PER_SECOND)
    west.mirror("status", "dr", "--wait-for-lag", str(RECORDS_PER_SECOND))

    retry_until("the group's offsets", lambda: committed_records(west) == len(read))

    # The pause stands for a network failure, so that east has acknowledged records that west lacks.
    west.mirror("pause", "dr")
    first.wait_for_more(2 * RECORDS_PER_SECOND)
    east.crash()
    print("killed all nodes of east", flush=True)
    first.stop(0)
    west.mirror("failover", "dr", "--yes")
    copied = read_values(west.bootstrap(), TOPIC)
    missing = {at: value for at, value in first.acknowledged.items() if at not in copied}
    assert missing and all(copied.get(at, value) == value for at, value in first.acknowledged.items())
    print(
        f"ok: west has {len(first.acknowledged) - len(missing):,} of {len(first.acknowledged):,} acknowledged records", flush=True
    )
    second = Writer(west)
    read += consume(west, 2 * RECORDS_PER_SECOND)

    east.restart()
    print("restarted east", flush=True)
    west.mirror("failback", "dr", "--yes", *turn(west, east))
    check_diverged(west, east, missing)
    east.mirror("status", "dr", "--wait-for-lag", str(RECORDS_PER_SECOND))

    # The producer keeps writing to west until the reversal shuts it out.
    east.mirror("reverse", "dr", *turn(east, west))
    third = Writer(east)
    second.stop(0)
    third.wait_for_more(3 * RECORDS_PER_SECOND)
    third.stop(TIMEOUT)
    print(f"writes paused for {third.times[0] - second.times[-1]:.1f} s at the reversal", flush=True)

    expected = copied | second.acknowledged | third.acknowledged
    assert len(expected) == len(copied) + len(second.acknowledged) + len(third.acknowledged), "an offset was used twice"
    found = read_values(east.bootstrap(), TOPIC)
    assert expected.items() <= found.items()
    print(f"ok: east has all {len(expected):,} records that were copied or acknowledged since, at their offsets", flush=True)
    read += consume(east, len(found) - len(read))
    assert sorted(read) == sorted(found), f"the group read {len(read) - len(set(read))} records twice"
    print("ok: a group that moved with both switches read each record once", flush=True)
    west.mirror("status", "dr", "--wait-for-lag", "0")
    west.mirror("verify", "--source-config", str(east.write_properties("client", {"bootstrap.servers": east.bootstrap()})))


def test_no_record_is_lost_unreported_or_read_twice() -> None:
    with LinkedCluster("east") as east, LinkedCluster("west") as west:
        switch(east, west)
