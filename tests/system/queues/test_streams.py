"""A stateful exactly-once Streams application with group.protocol=streams counts words while instances join and are killed.

The output must have each count of each word once and in order. The scenario also kills the group's coordinator, changes
the application to the classic protocol and back, and administers the group with kafka-streams-groups.
"""

import collections
import random
import threading
import time
from collections.abc import Callable
from pathlib import Path

import java_tools
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from running import Running

from queues.commands import column, program, started
from support.cluster import Cluster
from support.waiting import poll

pytestmark = [pytest.mark.slow, pytest.mark.kafka]

INPUT, OUTPUT, GROUP = "lines", "counts", "word-count"
PARTITIONS, THREADS = 4, 2
WORDS = [f"word{number}" for number in range(40)]
SETTINGS = {
    "transaction.state.log.num.partitions": 3,
    "group.streams.min.session.timeout.ms": 10000,
    "group.streams.session.timeout.ms": 10000,
    "group.streams.min.heartbeat.interval.ms": 1000,
    "group.streams.heartbeat.interval.ms": 1000,
    "group.streams.num.standby.replicas": 1,
}
RECORDS_PER_SECOND = 30
TIMEOUT = 240


class Scenario:
    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.cluster, self.folder = cluster, folder
        self.client = {"bootstrap.servers": cluster.bootstrap, "log_level": 0}
        self.admin = AdminClient(self.client)
        for created in self.admin.create_topics([NewTopic(topic, PARTITIONS) for topic in (INPUT, OUTPUT)]).values():
            created.result()
        self.reader = Consumer(self.client | {"group.id": "reader", "enable.auto.commit": False})
        self.reader.assign([TopicPartition(OUTPUT, partition, 0) for partition in range(PARTITIONS)])
        self.expected: collections.Counter[str] = collections.Counter()
        self.counts: dict[str, list[int]] = collections.defaultdict(list)
        self.instances: dict[str, Running] = {}
        self.failures: list[str] = []
        self.stop = threading.Event()
        self.started = time.monotonic()

    def produce(self, rate: int) -> None:
        def delivered(error: object, words: list[str]) -> None:
            if error is None:
                self.expected.update(words)
            else:
                self.failures.append(f"an input record was not acknowledged: {error}")

        chance = random.Random(1)
        producer = Producer(self.client | {"enable.idempotence": True, "linger.ms": 100})
        while not self.stop.wait(1 / rate):
            words = chance.choices(WORDS, k=3)
            producer.produce(
                INPUT,
                " ".join(words),
                partition=chance.randrange(PARTITIONS),
                on_delivery=lambda error, _, words=words: delivered(error, words),
            )
            producer.poll(0)
        producer.flush()

    def counted(self) -> int:
        return sum(map(len, self.counts.values()))

    def read(self) -> None:
        for message in self.reader.consume(10_000, 0.3):
            if message.error() is None:
                self.counts[message.key().decode()].append(int(message.value()))

    def wait_until(self, what: str, condition: Callable[[], bool]) -> None:
        """Reads the output meanwhile."""
        if not poll(lambda: self.read() or condition(), TIMEOUT):
            logs = {name: (running.lines[-3:], running.log[-15:]) for name, running in self.instances.items()}
            raise AssertionError(f"timed out waiting until {what}: {logs}")

    def report(self, event: str) -> None:
        print(f"{time.monotonic() - self.started:4.0f} s  {self.counted():6} counts  {event}", flush=True)

    def start(self, name: str, *settings: str) -> None:
        """Starts an instance, with the state that an earlier one of the same name has left."""
        own = [
            f"bootstrap.servers={self.cluster.bootstrap}",
            f"application.id={GROUP}",
            f"state.dir={self.folder / name}",
            f"num.stream.threads={THREADS}",
            # The address is only announced. Nothing connects to it.
            f"application.server={name}:1",
        ]
        self.instances[name] = Running(program("StreamsCounter", INPUT, OUTPUT, *own, *settings))

    def kill(self, name: str) -> None:
        self.instances.pop(name).kill()

    def end_all(self) -> None:
        while self.instances:
            _, running = self.instances.popitem()
            assert running.end(), running.log[-20:]

    def endpoints(self) -> dict[str, int]:
        """The number of partitions that each instance serves, or nothing while the instances disagree."""
        lines = {running.lines[-1] if running.lines else "" for running in self.instances.values()}
        kind, *entries = lines.pop().split(" ")
        if lines or kind != "endpoints":
            return {}
        return {name: int(count) for name, _, count in (entry.partition("=") for entry in entries if entry)}

    def settle(self, event: str) -> None:
        """Waits until all running instances share all tasks, and the output has caught up with the input so far."""

        def is_shared() -> bool:
            served = self.endpoints()
            return served.keys() == self.instances.keys() and sum(served.values()) == 2 * PARTITIONS and all(served.values())

        self.wait_until(f"the tasks are shared after: {event}", is_shared)
        served, produced = self.endpoints(), self.expected.copy().total()
        self.wait_until(f"the output catches up after: {event}", lambda: self.counted() >= produced)
        self.report(f"{event}; active tasks {served}")

    def tool(self, line: str) -> str:
        output: str = java_tools.output("kafka-streams-groups", "--bootstrap-server", self.cluster.bootstrap, *line.split())
        print(f"$ kafka-streams-groups {line}\n{output.strip()}", flush=True)
        return output

    def wait_until_empty(self) -> None:
        self.wait_until("the group is empty", lambda: "Empty" in column(self.cluster, f"groups describe {GROUP}", "state"))

    def join_and_kill(self) -> None:
        self.start("a")
        self.settle("a started")
        self.start("b")
        self.settle("b joined")
        self.kill("a")
        self.start("c")
        self.settle("a killed, c joined")
        coordinator = self.admin.list_topics("__consumer_offsets", 30).topics["__consumer_offsets"].partitions[0].leader
        self.cluster.kill(coordinator)
        self.start("a")
        self.cluster.resume()
        self.settle(f"coordinator (broker {coordinator}) killed, a restarted")
        self.kill("b")
        self.settle("b killed")

    def describe(self) -> None:
        assert GROUP in self.tool("--list")
        assert "Stable" in self.tool(f"--describe --group {GROUP} --state")
        members = self.tool(f"--describe --group {GROUP} --members")
        assert "ACTIVE" in members and "STANDBY" in members
        assert f"{GROUP}-counts-repartition" in self.tool(f"--describe --group {GROUP} --offsets --verbose")

    def change_protocols(self) -> None:
        for settings in (["group.protocol=classic", "session.timeout.ms=10000"], ["group.protocol=streams"]):
            self.end_all()
            self.wait_until_empty()
            self.start("a", *settings)
            self.settle(f"all stopped, a started with {settings[0]}")

    def verify(self) -> None:
        self.wait_until("the output is complete", lambda: self.counted() >= self.expected.total())
        self.end_all()
        self.wait_until_empty()
        self.read()
        assert not self.failures, self.failures
        wrong = [word for word in WORDS if self.counts[word] != list(range(1, self.expected[word] + 1))]
        assert not wrong, f"wrong counts for {wrong}"
        self.report(f"exact: {self.expected.total()} words in, each count of {len(WORDS)} words once and in order")

    def delete(self) -> None:
        assert INPUT in self.tool(f"--reset-offsets --group {GROUP} --input-topic {INPUT} --to-earliest --execute")
        assert "Successful" in self.tool(f"--delete-offsets --group {GROUP} --input-topic {INPUT}")
        self.tool(f"--delete --group {GROUP} --delete-all-internal-topics")
        assert GROUP not in self.tool("--list")
        assert not [topic for topic in self.admin.list_topics(timeout=30).topics if topic.startswith(GROUP)]

    def run(self, rate: int) -> None:
        producer = threading.Thread(target=self.produce, args=(rate,))
        producer.start()
        try:
            self.join_and_kill()
            self.describe()
            self.change_protocols()
            self.stop.set()
            producer.join()
            self.verify()
            self.delete()
        finally:
            self.stop.set()
            for running in self.instances.values():
                running.kill()
            producer.join()
            self.reader.close()


def test_each_count_is_written_once_and_in_order(tmp_path: Path) -> None:
    with started(3, SETTINGS) as cluster:
        Scenario(cluster, tmp_path).run(RECORDS_PER_SECOND)
