#!/usr/bin/env python3
"""Replicas that move under load: a broker lost for good, three brokers that become six and three again; and reads across racks.

    bench/moves.py heal|resize|racks [--gigabytes 30] [--partitions 1000] [--ottla target/release/ottla] [--load target/release/load]

--gigabytes is what all disks hold together. Needs confluent-kafka (the environment of tests/clients has it).
"""

import argparse
import re
import subprocess
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from compare.client import Client
from compare.clusters import BROKERS, Ottla
from compare.measure import FLUSH, RECORD_BYTES, Turn, produced
from compare.processes import Node
from confluent_kafka import Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient, PartitionMetadata

ROOT = Path(__file__).resolve().parent.parent
BULK, PACED = "bulk", "paced"
PACED_PARTITIONS = 24
RECOVERY_DELAY_SECONDS = 5
# Of the windows before and after.
QUIET_SECONDS = 8
PATIENCE = 1800
PROPERTIES = {
    "ottla.replica.recovery.delay.ms": RECOVERY_DELAY_SECONDS * 1000,
    "leader.imbalance.check.interval.seconds": 2,
    "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector",
}


class GrowingCluster(Ottla):
    """Up to ten brokers."""

    # By the brokers' names.
    racks: dict[str, str] | None = None

    def command(self, path: Path) -> list[object]:
        rack = self.racks and self.racks.get(path.stem)
        return super().command(path) + (["--set", f"broker.rack={rack}"] if rack else [])

    def add_broker(self) -> None:
        before = len(self.nodes["brokers"])
        name = f"broker-{before + 1}"
        text = (self.folder / "config/broker-1.properties").read_text()
        text = text.replace("node.id=1\n", f"node.id={before + 1}\n").replace("broker-1", name)
        for port in (self.base_port, self.base_port + 10):
            text = text.replace(f":{port}", f":{port + before}")
        path = self.folder / f"config/{name}.properties"
        path.write_text(text)
        self.nodes["brokers"].append(Node(name, self.command(path), self.folder / f"logs/{name}.log"))

    def counter(self, name: str, broker: int) -> float:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.base_port + broker - 1}/metrics", timeout=60) as page:
            found = re.search(rf"^{name} (\S+)$", page.read().decode(), re.MULTILINE)
        return float(found[1]) if found else 0

    def copied(self, brokers: range) -> float:
        """Bytes that new replicas on these brokers have received."""
        return sum(self.counter("ottla_follower_replication_bytes_total", broker) for broker in brokers)

    def held(self, broker: int) -> int:
        folders = (self.folder / f"data/broker-{broker}").iterdir()
        replicas = [folder for folder in folders if re.fullmatch(r"\w+-\d+", folder.name)]
        return sum(file.stat().st_size for folder in replicas for file in folder.glob("*.log"))


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"not there after {PATIENCE} s")
        time.sleep(0.5)


class Scene:
    """A filled cluster, and a client that writes 1,000 numbered records a second."""

    def __init__(self, cluster: GrowingCluster, arguments: argparse.Namespace, brokers: int) -> None:
        self.cluster, self.client, self.arguments = cluster, Client(arguments.load), arguments
        self.turn = Turn(cluster, self.client, QUIET_SECONDS, print, keep=None)
        self.acknowledged: Counter[int] = Counter()
        since = cluster.start()
        for _ in range(BROKERS, brokers):
            cluster.add_broker()
        self.client.call("ready", "--bootstrap", cluster.bootstrap, "--brokers", brokers, "--since", since, timeout=150)
        self.admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        self.turn.create(PACED, PACED_PARTITIONS, FLUSH["fsync"])
        # Filled without fsync, which is quicker, and copied with it.
        self.turn.create(BULK, arguments.partitions, FLUSH["page cache"])
        records = int(arguments.gigabytes * 1e9 / BROKERS / RECORD_BYTES)
        self.client.call("fill", *self.turn.at(BULK), "--records", records, "--keys", records, timeout=PATIENCE)
        self.ottla("configs", "alter", "--topic", BULK, "--set", "flush.messages=1")
        self.turn.settle()

    def ottla(self, *words: str) -> None:
        command = [self.arguments.ottla, *words, "--bootstrap-server", self.cluster.bootstrap]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=PATIENCE)

    def partitions(self) -> list[PartitionMetadata]:
        topics = self.admin.list_topics(timeout=60).topics.values()
        return [partition for topic in topics for partition in topic.partitions.values()]

    def is_whole(self, without: int | None = None) -> bool:
        return all(len(one.isrs) == len(one.replicas) == 3 and without not in one.replicas for one in self.partitions())

    def wait_for_rest(self) -> None:
        """Until nothing has moved for several rounds of the balancer."""
        seen: list[object] = []

        def is_at_rest() -> bool:
            seen.append(sorted((one.id, one.leader, one.replicas) for one in self.partitions()))
            return seen[-10:].count(seen[-1]) == 10 and self.is_whole()

        wait_until(is_at_rest)

    @contextmanager
    def under_load(self, what: str) -> Iterator[None]:
        pace = ("--rate", 1000, "--linger-ms", 0, "--seconds", PATIENCE, "--told")
        producer = self.client.begin("produce", *self.turn.at(PACED), *pace)
        try:
            # Its warm-up.
            time.sleep(2)
            producer.tell()
            yield
            figures = produced(producer.finish(60))
        finally:
            producer.kill()
        self.acknowledged.update(range(figures["records_sent"]))
        latency = ", ".join(f"{name} {figures['acknowledgement_ms'][name]:.1f}" for name in ("p50", "p99", "max"))
        print(f"{what}: {figures['seconds']:.0f} s, no failed produce, ms {latency}", flush=True)

    def quiet(self, what: str, brokers: int) -> None:
        with self.under_load(what):
            time.sleep(QUIET_SECONDS)
        led = Counter(one.leader for one in self.partitions())
        every = range(1, brokers + 1)
        print(f"  leaders {[led[one] for one in every]}, MB {[self.cluster.held(one) // 10**6 for one in every]}", flush=True)

    def read(self, topic: str, partitions: int, rack: str = "") -> Iterator[bytes]:
        settings = {"bootstrap.servers": self.cluster.bootstrap, "group.id": "none", "client.rack": rack}
        consumer = Consumer(settings | {"enable.auto.commit": False, "enable.partition.eof": True, "log_level": 0})
        consumer.assign([TopicPartition(topic, partition, 0) for partition in range(partitions)])
        ended = set()
        while len(ended) < partitions:
            message = consumer.poll(60)
            if message is None:
                raise TimeoutError(f"{topic} cannot be read to its end")
            if message.error() is None:
                yield message.value()
            elif message.error().code() == KafkaError._PARTITION_EOF:
                ended.add(message.partition())
        consumer.close()

    def check_records(self) -> None:
        found = Counter(int.from_bytes(value[:8], "big") for value in self.read(PACED, PACED_PARTITIONS))
        missing, surplus = self.acknowledged - found, found - self.acknowledged
        print(f"{self.acknowledged.total()} acknowledged: {missing.total()} missing, {surplus.total()} twice")
        if missing or surplus:
            raise SystemExit(1)


def heal(cluster: GrowingCluster, arguments: argparse.Namespace) -> None:
    scene = Scene(cluster, arguments, brokers=4)
    scene.quiet("before", brokers=4)
    # Apart, since a client takes up to a second to find new leaders, whatever is copied later.
    with scene.under_load("kill -9, and the failover"):
        killed = time.monotonic()
        cluster.broker(4).kill()
        time.sleep(RECOVERY_DELAY_SECONDS - 2)
    with scene.under_load("while replicas are rebuilt"):
        wait_until(lambda: scene.is_whole(without=4))
    print(f"  three replicas in sync {time.monotonic() - killed:.0f} s after the kill, {RECOVERY_DELAY_SECONDS} s of delay included")
    scene.quiet("after", brokers=3)
    scene.check_records()


def resize(cluster: GrowingCluster, arguments: argparse.Namespace) -> None:
    scene, old, new = Scene(cluster, arguments, brokers=3), range(1, 4), range(4, 7)
    scene.quiet("three", brokers=3)
    with scene.under_load("three become six"):
        for _ in new:
            cluster.add_broker()
        wait_until(lambda: any(set(one.replicas) & set(new) for one in scene.partitions()))
        scene.wait_for_rest()
    print(f"  MB copied {cluster.copied(range(1, 7)) / 1e6:.0f}, the new ones hold {sum(map(cluster.held, new)) / 1e6:.0f}")
    scene.quiet("six", brokers=6)
    least, before = sum(map(cluster.held, new)), cluster.copied(range(1, 7))
    with scene.under_load("six become three"), ThreadPoolExecutor() as pool:
        list(pool.map(lambda broker: scene.ottla("brokers", "drain", str(broker)), new))
        wait_until(lambda: all(set(one.replicas) <= set(old) for one in scene.partitions()))
        copied = cluster.copied(range(1, 7)) - before
        list(pool.map(lambda broker: scene.ottla("brokers", "decommission", str(broker)), new))
        scene.wait_for_rest()
    print(f"  MB copied {copied / 1e6:.0f}, those that left held {least / 1e6:.0f}")
    scene.quiet("three again", brokers=3)
    scene.check_records()


def racks(cluster: GrowingCluster, arguments: argparse.Namespace) -> None:
    cluster.racks = {"broker-1": "a", "broker-2": "b", "broker-3": "c"}
    scene = Scene(cluster, arguments, brokers=3)

    def sent_from_afar() -> float:
        return sum(cluster.counter("ottla_bytes_out_total", broker) for broker in (2, 3))

    for rack in ("", "a"):
        before = sent_from_afar()
        read = sum(map(len, scene.read(BULK, arguments.partitions, rack)))
        print(f"client.rack={rack}: MB read {read / 1e6:.0f}, from other racks {(sent_from_afar() - before) / 1e6:.0f}")


def main() -> None:
    measurements = {"heal": heal, "resize": resize, "racks": racks}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=measurements)
    parser.add_argument("--gigabytes", type=float, default=30)
    parser.add_argument("--partitions", type=int, default=1000)
    parser.add_argument("--ottla", type=Path, default=ROOT / "target/release/ottla")
    parser.add_argument("--load", type=Path, default=ROOT / "target/release/load")
    parser.add_argument("--base-port", type=int, default=15092)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="ottla-moves-") as folder:
        cluster = GrowingCluster(folder, arguments.base_port, PROPERTIES, arguments.ottla)
        try:
            measurements[arguments.what](cluster, arguments)
        finally:
            cluster.kill()


if __name__ == "__main__":
    main()
