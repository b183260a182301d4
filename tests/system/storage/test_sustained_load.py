"""Crashes under a load that makes the journal the only file with the newest acknowledged records."""

import itertools
import time
import unittest

from confluent_kafka import KafkaError, Message, Producer

from support.cluster import Cluster
from support.segments import Record, flip_bit
from support.waiting import TIMEOUT, wait_for

TOPICS = ("first", "second")
DAMAGED_JOURNAL = "the journal is damaged or missing"


def write_until_deferred(cluster: Cluster, written: dict[str, list[Record]], count: int = 1) -> bytes:
    """Adds records to `written` until broker 1 has acknowledged `count` that its segment lacks, and returns the last value."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 0, "enable.idempotence": True, "log_level": 0})

    def on_delivery(error: KafkaError | None, message: Message) -> None:
        assert error is None, error
        written[message.topic()].append(Record(message.offset(), None, message.value()))

    deadline, topics = time.monotonic() + TIMEOUT, itertools.cycle(TOPICS)
    while time.monotonic() < deadline:
        topic = next(topics)
        value = f"{topic}-{len(written[topic]):06}".encode()
        producer.produce(topic, value, on_delivery=on_delivery)
        assert producer.flush(TIMEOUT) == 0
        count -= value not in cluster.segments(1, topic)[-1].read_bytes()
        if count == 0:
            return value
    raise AssertionError("no write was deferred")


class SustainedLoadTest(unittest.TestCase):
    def assert_complete_after_restart(self, cluster: Cluster, written: dict[str, list[Record]]) -> None:
        cluster.start(1, 2)
        cluster.wait_until_ready(1, 2)
        wait_for("equal replicas", lambda: all(cluster.stored_bytes(1, topic) == cluster.stored_bytes(2, topic) for topic in TOPICS))
        for topic in TOPICS:
            cluster.wait_for_state(topic, isr=[1, 2])
            self.assertEqual(cluster.read(topic), written[topic])

    def test_killed_brokers_lose_nothing_even_if_the_end_of_one_journal_is_damaged(self) -> None:
        with Cluster(brokers=2) as cluster:
            written: dict[str, list[Record]] = {topic: [] for topic in TOPICS}
            cluster.create("first", [1, 2])
            cluster.create("second", [2, 1])
            write_until_deferred(cluster, written)
            cluster.kill(1, 2)
            self.assert_complete_after_restart(cluster, written)
            self.assertNotIn(DAMAGED_JOURNAL, cluster.log(1))

            last = write_until_deferred(cluster, written)
            cluster.kill(1, 2)
            (journal,) = (path for path in cluster.home(1).glob("*.journal") if last in path.read_bytes())
            flip_bit(journal, journal.read_bytes().index(last))
            # A checkpoint just before the kill makes the damaged group unnecessary.
            was_only_copy = all(last not in cluster.stored_bytes(1, topic) for topic in TOPICS)
            self.assert_complete_after_restart(cluster, written)
            if was_only_copy:
                self.assertIn(DAMAGED_JOURNAL, cluster.log(1))
            self.assertNotIn(DAMAGED_JOURNAL, cluster.log(2))

    def test_two_journals_with_different_damaged_groups_repair_each_other(self) -> None:
        with Cluster(brokers=2) as cluster:
            written: dict[str, list[Record]] = {topic: [] for topic in TOPICS}
            cluster.create("first", [1, 2])
            cluster.create("second", [2, 1])
            write_until_deferred(cluster, written, count=20)
            cluster.kill(1, 2)
            for broker, (_, _, value) in ((1, written["first"][-6]), (2, written["first"][-3])):
                for journal in (path for path in cluster.home(broker).glob("*.journal") if value in path.read_bytes()):
                    flip_bit(journal, journal.read_bytes().index(value))
            self.assert_complete_after_restart(cluster, written)
