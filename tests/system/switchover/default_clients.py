"""Runs the producers and consumers of one client library with default settings, and measures how a switchover affects them.

The programs are in `libraries`. Each has one producer for each topic, and a consumer group for each topic in its argument `read`.
It sends a record for each line `TOPIC NUMBER` of its input, and prints these lines:

    acked TOPIC NUMBER       the record is acknowledged
    read TOPIC NUMBER        the consumer has received it
    failed TOPIC REASON      the application got a final error
"""

import fcntl
import functools
import shutil
import subprocess
import sys
import threading
import time
from collections import Counter
from itertools import pairwise
from pathlib import Path
from typing import Self

from support.java import FOLDER, broker_jars, install
from support.paths import TARGET
from support.waiting import poll
from switchover.applications import HERE, Program, java_program
from switchover.clusters import ClusterPair

LIBRARIES = ("java-3", "java-4", "librdkafka", "franz-go", "sarama", "kafka-go", "kafkajs", "kafka-python", "aiokafka")
# The partitions of each topic. The producer of the last one sends a record only when the test says so.
TOPICS = {"one": 1, "twelve": 12, "idle": 1}
BUSY = ("one", "twelve")
# Seconds between two records of a busy producer.
INTERVAL = 0.2
SOURCES, BUILT = HERE / "libraries", TARGET / "test-clients/switchover"


@functools.cache
def built(language: str) -> Path:
    """Installs the libraries of Go or Node.js. The lock keeps pytest's workers apart."""
    BUILT.mkdir(parents=True, exist_ok=True)
    with open(BUILT / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if language == "go":
            subprocess.run(["go", "-C", SOURCES / "go", "build", "-trimpath", "-o", BUILT / "go", "."], check=True)
            return BUILT / "go"
        folder = shutil.copytree(SOURCES / "kafkajs", BUILT / "kafkajs", dirs_exist_ok=True)
        subprocess.run(["npm", "install", "--silent", "--ignore-scripts", "--no-audit", "--prefer-offline"], cwd=folder, check=True)
        return folder / "main.js"


def command_of(library: str) -> list[object]:
    match library:
        case "java-3":
            install("fetch_jars", "tests/clients/java/kafka-3/pom.xml", FOLDER / "kafka-clients-3")
            return java_program(FOLDER / "kafka-clients-3/libs", "libraries/DefaultClients.java")
        case "java-4":
            return java_program(broker_jars("4.4.0"), "libraries/DefaultClients.java")
        case "franz-go" | "sarama" | "kafka-go":
            return [built("go")]
        case "kafkajs":
            return ["node", built("node")]
    return [sys.executable, SOURCES / "python_clients.py"]


class DefaultClients(Program):
    """`with` starts the program, and its busy producers."""

    def __init__(self, pair: ClusterPair, library: str, is_secured: bool) -> None:
        read = ",".join(f"{library}-{topic}" for topic in BUSY)
        super().__init__(pair, library, command_of(library), f"library={library}", f"read={read}", is_secured=is_secured)
        for topic, partitions in TOPICS.items():
            pair.primary.ottla("topics", "create", f"{library}-{topic}", "--partitions", partitions)
        self.sent: dict[str, list[float]] = {topic: [] for topic in TOPICS}
        self._stopping, self._input = threading.Event(), threading.Lock()
        self._sender = threading.Thread(target=self._keep_sending)

    def __enter__(self) -> Self:
        super().__enter__()
        self.send("idle")
        self._sender.start()
        return self

    def __exit__(self, *error: object) -> None:
        self.stop()
        super().__exit__(*error)

    def stop(self) -> None:
        self._stopping.set()
        self._sender.join()

    def send(self, topic: str) -> None:
        with self._input:
            self.sent[topic].append(time.monotonic())
            self.process.stdin.write(f"{self.name}-{topic} {len(self.sent[topic]) - 1}\n")

    def _keep_sending(self) -> None:
        while not self._stopping.wait(INTERVAL) and self.process.poll() is None:
            for topic in BUSY:
                self.send(topic)

    def _seen(self, kind: str, topic: str) -> list[tuple[float, int]]:
        return [(at, number) for at, (number,) in self.events[kind, f"{self.name}-{topic}"]]

    def catch_up(self) -> bool:
        """Waits until every record so far is acknowledged and read. Returns False once that has failed or takes too long."""
        expected = {topic: set(range(len(sent))) for topic, sent in self.sent.items()}
        results = [("acked", topic) for topic in TOPICS] + [("read", topic) for topic in BUSY]

        def is_complete() -> bool:
            return all(expected[topic] <= {number for _, number in self._seen(kind, topic)} for kind, topic in results)

        return poll(lambda: self.failures or is_complete(), timeout=90) and not self.failures

    def pause(self, kind: str, topic: str, since: float) -> float:
        """The longest time without an acknowledgement or a read, or the idle producer's wait for its last record."""
        times = [at for at, _ in self._seen(kind, topic)]
        if topic not in BUSY:
            return times[-1] - self.sent[topic][-1] if len(times) == len(self.sent[topic]) else float("inf")
        times = [since, *(at for at in times if at > since), time.monotonic()]
        return max(later - earlier for earlier, later in pairwise(times))

    def row(self, since: float) -> str:
        """The producers' pauses, the consumers' pauses, and the failed records."""
        pauses = [self.pause("acked", topic, since) for topic in TOPICS] + [self.pause("read", topic, since) for topic in BUSY]
        return f"{self.name:<14}" + "".join(f"{pause:>10.1f} s" for pause in pauses) + f"{len(self.failures):>12}"

    def check_logs(self) -> None:
        """Call it after `stop`. The primary must have each record once."""
        for topic, partitions in TOPICS.items():
            stored = Counter(int(value) for values in self.pair.primary.read(f"{self.name}-{topic}", partitions) for value in values)
            sent = Counter(range(len(self.sent[topic])))
            assert stored == sent, f"{self.name}-{topic} lacks {list(sent - stored)} and repeats {list(stored - sent)}"


HEADER = f"{'':<14}" + "".join(f"{title:>12}" for title in ("write 1", "write 12", "write idle", "read 1", "read 12", "failed"))
