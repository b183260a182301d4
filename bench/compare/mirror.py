"""Fills a topic on three Ottla brokers in three ways: with a producer, a mirror link, and MirrorMaker 2.

The link and MirrorMaker copy a backlog from one Kafka broker, which the same producer has filled. Each measurement has a new
Ottla cluster. Its window opens when a fifth of the data is on the brokers' disks and closes at 95%, which leaves out the start
of the JVMs. A GB is 10^9 bytes of record values.
"""

import argparse
import base64
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import astuple, dataclass
from pathlib import Path

from support.waiting import wait_for

from .clusters import BROKERS, JAVA, Cluster, Kafka, Ottla, run
from .measure import machine
from .processes import Node
from .runs import refuse_used_ports
from .usage import cpu_seconds

TOPIC = "copied"
RECORD_BYTES = 1024
WINDOW = (0.2, 0.95)
TIMEOUT_SECONDS = 600
MIRROR_MAKER = """clusters = kafka, ottla
kafka.bootstrap.servers = {kafka}
ottla.bootstrap.servers = {ottla}
kafka->ottla.enabled = true
ottla->kafka.enabled = false
kafka->ottla.topics = {topic}
replication.policy.class = org.apache.kafka.connect.mirror.IdentityReplicationPolicy
tasks.max = {tasks}
ottla.producer.batch.size = {batch_bytes}
ottla.producer.linger.ms = 5
ottla.producer.enable.idempotence = true
kafka.consumer.max.poll.records = 2000
kafka.consumer.receive.buffer.bytes = -1
offset-syncs.topic.replication.factor = 1
sync.topic.configs.enabled = false
sync.topic.acls.enabled = false
emit.checkpoints.enabled = false
emit.heartbeats.enabled = false
"""


@dataclass(frozen=True)
class Measurement:
    """The throughput, and the CPU seconds per GB of each group of processes."""

    megabytes_per_second: float
    ottla_cpu: float
    client_cpu: float
    kafka_cpu: float
    ottla_peak_mib: float


class Target(Ottla):
    """An Ottla cluster whose id differs from Kafka's, as a link requires."""

    def format(self, files: list[tuple[str, str, Path]]) -> None:
        for role, _, path in files:
            if role == "controllers":
                run([self.program, "format", "--cluster-id", "target", "--config", path], timeout=30)


def wait_while_running(nodes: list[Node], what: str, condition: Callable[[], bool], pause: float) -> None:
    """Raises Ended if a node ends meanwhile."""

    def attempt() -> bool:
        if condition():
            return True
        for node in nodes:
            node.check()
        return False

    wait_for(what, attempt, TIMEOUT_SECONDS, pause=pause)


def stored_bytes(cluster: Cluster) -> int:
    return sum(file.stat().st_size for file in cluster.folder.glob(f"data/*/{TOPIC}-*/*.log"))


class Benchmark:
    def __init__(self, arguments: argparse.Namespace, folder: Path) -> None:
        self.arguments, self.folder = arguments, folder
        self.records = int(arguments.gigabytes * 1e9 / RECORD_BYTES)
        single = {"offsets.topic.replication.factor": 1, "log.retention.ms": -1}
        self.kafka = Kafka(
            folder / "kafka", arguments.base_port + 100, single, arguments.kafka, folder / "formatted", brokers=1, controllers=1
        )
        self.payloads = folder / "payloads"
        self.payloads.write_bytes(b"\n".join(base64.b64encode(os.urandom(RECORD_BYTES * 3 // 4)) for _ in range(1000)))

    def java(self, *arguments: object) -> list[str]:
        quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
        return [*JAVA, quiet, "-cp", f"{self.arguments.tools}/*", *map(str, arguments)]

    def ottla(self, cluster: Cluster, *arguments: object) -> list[str]:
        return [self.arguments.ottla, *map(str, arguments), "--bootstrap-server", cluster.bootstrap]

    def producer(self, cluster: Cluster) -> list[str]:
        settings = [
            f"bootstrap.servers={cluster.bootstrap}",
            f"batch.size={self.arguments.batch_bytes}",
            "linger.ms=5",
            "acks=all",
        ]
        load = ["--topic", TOPIC, "--num-records", self.records, "--throughput", -1, "--payload-file", self.payloads]
        return self.java("org.apache.kafka.tools.ProducerPerformance", *load, "--command-property", *settings)

    def fill_kafka(self) -> None:
        refuse_used_ports(self.kafka)
        self.kafka.start()
        topic = ["--topic", TOPIC, "--partitions", self.arguments.partitions, "--bootstrap-server", self.kafka.bootstrap]
        run(self.java("org.apache.kafka.tools.TopicCommand", "--create", *topic), timeout=TIMEOUT_SECONDS)
        run(self.producer(self.kafka), timeout=TIMEOUT_SECONDS)
        os.sync()

    def start_filling(self, way: str, target: Target) -> Node | None:
        """Returns the client process, if this way has one."""
        if way == "link":
            run(
                self.ottla(
                    target,
                    "mirror",
                    "create",
                    "bench",
                    "--source-servers",
                    self.kafka.bootstrap,
                    "--topics",
                    TOPIC,
                    "--replication-factor",
                    BROKERS,
                ),
                timeout=60,
            )
            return None
        run(
            self.ottla(
                target, "topics", "create", TOPIC, "--partitions", self.arguments.partitions, "--replication-factor", BROKERS
            ),
            timeout=60,
        )
        if way == "producer":
            return Node(way, self.producer(target), target.folder / "logs/client.log")
        file = target.folder / "mirror-maker.properties"
        values = {"topic": TOPIC, "tasks": os.cpu_count(), "batch_bytes": self.arguments.batch_bytes}
        file.write_text(MIRROR_MAKER.format(kafka=self.kafka.bootstrap, ottla=target.bootstrap, **values))
        command = self.java("org.apache.kafka.connect.mirror.MirrorMaker", file, "--clusters", "ottla")
        return Node(way, command, target.folder / "logs/client.log")

    def measure(self, way: str) -> Measurement:
        settings = {"group.initial.rebalance.delay.ms": 0}
        target = Target(self.folder / "ottla", self.arguments.base_port, settings, self.arguments.ottla, controllers=1)

        def has_all_brokers() -> bool:
            listed = subprocess.run(self.ottla(target, "brokers", "list", "--output", "json"), capture_output=True, check=False)
            return listed.returncode == 0 and sum(not broker["fenced"] for broker in json.loads(listed.stdout)) == BROKERS

        with ExitStack() as cleanup:
            cleanup.callback(shutil.rmtree, target.folder)
            cleanup.callback(target.kill)
            refuse_used_ports(target)
            target.start()
            wait_while_running(target.all_nodes(), "Ottla's start", has_all_brokers, 0.2)
            clients = [client] if (client := self.start_filling(way, target)) else []
            for process in clients:
                cleanup.callback(process.kill)
            groups = [target.all_nodes(), clients, self.kafka.all_nodes() if way != "producer" else []]
            return self.measure_window(target, groups)

    def measure_window(self, target: Target, groups: list[list[Node]]) -> Measurement:
        # The bytes on Ottla's disks for one byte of values, which includes the batches' overhead.
        total = BROKERS * stored_bytes(self.kafka)
        bytes_per_value_byte = total / (self.records * RECORD_BYTES)
        nodes = [node for group in groups for node in group]

        def sample_at(fraction: float) -> list[float]:
            wait_while_running(nodes, f"{fraction:.0%} of the data", lambda: stored_bytes(target) >= fraction * total, 0.05)
            gigabytes = stored_bytes(target) / bytes_per_value_byte / 1e9
            return [gigabytes, time.monotonic(), *(cpu_seconds([node.pid for node in group]) for group in groups)]

        first, last = map(sample_at, WINDOW)
        gigabytes, seconds, ottla, client, kafka = (end - start for start, end in zip(first, last, strict=True))
        peak = target.peak_memory_mib()["brokers"]
        return Measurement(1000 * gigabytes / seconds, ottla / gigabytes, client / gigabytes, kafka / gigabytes, peak)


def table_row(name: str, found: Measurement) -> str:
    cpu = [found.ottla_cpu, found.client_cpu, found.kafka_cpu]
    cells = [f"{found.megabytes_per_second:.0f}", *(f"{value:.2f}" for value in [*cpu, sum(cpu)]), f"{found.ottla_peak_mib:.0f}"]
    return f"| {name} | {' | '.join(cells)} |"


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/mirror.sh", description=__doc__)
    for supplied in ("--ottla", "--kafka", "--tools"):
        parser.add_argument(supplied, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--gigabytes", type=float, default=2, help="the size of the topic; it needs four times that on disk")
    parser.add_argument("--rounds", type=int, default=2, help="the table has the median of the rounds")
    parser.add_argument("--partitions", type=int, default=12)
    parser.add_argument("--batch-bytes", type=int, default=65536, help="batch.size of the producer and of MirrorMaker")
    parser.add_argument("--base-port", type=int, default=21000)
    names = {"producer": "Java producer", "link": "Mirror link", "mirror-maker": "MirrorMaker 2"}
    parser.add_argument("--only", choices=names, action="append", help="may be repeated")
    arguments = parser.parse_args()
    results: dict[str, list[Measurement]] = {way: [] for way in arguments.only or names}
    with tempfile.TemporaryDirectory(prefix="ottla-mirror-bench-") as folder, ExitStack() as cleanup:
        benchmark = Benchmark(arguments, Path(folder))
        cleanup.callback(benchmark.kafka.kill)
        benchmark.fill_kafka()
        for number in range(1, arguments.rounds + 1):
            for way, measurements in results.items():
                measurements.append(benchmark.measure(way))
                print(f"round {number}: {table_row(names[way], measurements[-1])}", file=sys.stderr)
    print(
        f"{arguments.gigabytes:g} GB in {arguments.partitions} partitions, batch.size={arguments.batch_bytes}, on {machine()}\n"
    )
    print(
        "| Written by | MB/s | Ottla, CPU s/GB | Client, CPU s/GB | Kafka, CPU s/GB | Total, CPU s/GB | Peak MiB of an Ottla broker |"
    )
    print("|---|---|---|---|---|---|---|")
    for way, measurements in results.items():
        medians = [statistics.median(column) for column in zip(*map(astuple, measurements), strict=True)]
        print(table_row(names[way], Measurement(*medians)))


if __name__ == "__main__":
    main()
