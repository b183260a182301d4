#!/usr/bin/env python3
"""What security costs: TLS beside Apache Kafka's, a greedy producer with and without a quota, clients that never log in.

    bench/security.py tls|quotas|connections [--seconds 15] [--rounds 3] [--ottla target/release/ottla] [--base-port P]

Needs confluent-kafka (the environment of tests/clients has it) and, for `tls`, the Kafka that bench/kafka-tools.sh has fetched.
Prints one line for each measurement, and all of them as JSON at the end.
"""

import argparse
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from multiprocessing import get_context
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

ROOT = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "bench"))

from compare.clusters import BROKERS, Cluster, Kafka, Ottla

TOPIC = "measured"
VALUE = os.urandom(1024)
PATIENCE = 60.0
# Above the ports of the other listeners of clusters.py.
SECURE = 30
TICKS = os.sysconf("SC_CLK_TCK")


class Authority:
    """Certificates for the nodes of both sides, by `ottla certificates`."""

    def __init__(self, ottla: Path, folder: Path) -> None:
        self.ottla, self.folder = ottla, folder / "authority"
        self.run("create-authority")
        self.node = folder / "node.pem"
        self.run("issue", "--node", "1", "--host", "127.0.0.1", "--out", self.node)
        self.trusted = self.folder / "ca.pem"

    def run(self, what: str, *arguments: object) -> None:
        command = [self.ottla, "certificates", what, "--authority", self.folder, *arguments]
        subprocess.run([str(part) for part in command], check=True, capture_output=True)


def add_secure_listener(cluster: Cluster, authority: Authority) -> None:
    """Has every broker listen for TLS too."""
    written = cluster.configure

    def configure() -> list[tuple[str, str, Path]]:
        files = written()
        for role, _, path in files:
            text = path.read_text()
            if role == "brokers":
                for i in range(BROKERS):
                    plain = f"PLAINTEXT://127.0.0.1:{cluster.base_port + i},"
                    text = text.replace(plain, f"{plain}SECURE://127.0.0.1:{cluster.base_port + SECURE + i},")
                text += f"ssl.keystore.type=PEM\nssl.keystore.location={authority.node}\n"
            path.write_text(text.replace("CONTROLLER:PLAINTEXT,", "CONTROLLER:PLAINTEXT,SECURE:SSL,"))
        return files

    cluster.configure = configure


def cpu_seconds(cluster: Cluster) -> float:
    """What the brokers have had of the processors so far."""
    total = 0
    for node in cluster.nodes["brokers"]:
        fields = Path(f"/proc/{node.pid}/stat").read_text().rsplit(") ", 1)[1].split()
        total += int(fields[11]) + int(fields[12])
    return total / TICKS


def percentile(values: list[float], share: float) -> float:
    return sorted(values)[min(len(values) - 1, int(len(values) * share))]


@contextmanager
def running(cluster: Cluster) -> Iterator[AdminClient]:
    """The cluster with an empty topic."""
    try:
        cluster.start()
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                configs = {"min.insync.replicas": "2", "flush.messages": "9223372036854775807"}
                topic = NewTopic(TOPIC, 12, BROKERS, config=configs)
                admin.create_topics([topic], request_timeout=5)[TOPIC].result()
                break
            except Exception as failure:  # it is starting
                cluster.check()
                if "TOPIC_ALREADY_EXISTS" in str(failure):
                    break
                if time.monotonic() > deadline:
                    raise
        yield admin
    finally:
        cluster.kill()


def produce(config: dict[str, object], seconds: float) -> int:
    """Writes as fast as it can; the bytes that were acknowledged."""
    acknowledged = 0

    def count(error: object, message: object) -> None:
        nonlocal acknowledged
        assert error is None, error
        acknowledged += len(VALUE)

    producer = Producer(config | {"acks": "all", "linger.ms": 5, "log_level": 0})
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        try:
            for _ in range(200):
                producer.produce(TOPIC, VALUE, on_delivery=count)
            producer.poll(0)
        except BufferError:
            producer.poll(0.01)
    assert producer.flush(PATIENCE) == 0
    return acknowledged


def consume(config: dict[str, object], seconds: float) -> int:
    """Reads what is there, again and again; the bytes that were read."""
    consumer = Consumer(config | {"group.id": "none", "enable.auto.commit": False, "log_level": 0})
    beginning = [TopicPartition(TOPIC, partition, 0) for partition in range(12)]
    read, end = 0, time.monotonic() + seconds
    consumer.assign(beginning)
    while time.monotonic() < end:
        messages = consumer.consume(10_000, 1)
        read += sum(len(message.value()) for message in messages if message.error() is None)
        if not messages:
            consumer.assign(beginning)
    consumer.close()
    return read


def paced(config: dict[str, object], seconds: float, per_second: int = 1000) -> list[float]:
    """Milliseconds from the moment at which each record was to be sent to its acknowledgement."""
    latencies: list[float] = []
    producer = Producer(config | {"acks": "all", "linger.ms": 0, "log_level": 0})
    began = time.monotonic() + 1
    for number in range(int(seconds * per_second)):
        due = began + number / per_second
        while (now := time.monotonic()) < due:
            producer.poll(min(due - now, 0.001))

        def told(error: object, _message: object, due: float = due) -> None:
            assert error is None, error
            latencies.append((time.monotonic() - due) * 1000)

        producer.produce(TOPIC, VALUE, on_delivery=told)
    assert producer.flush(PATIENCE) == 0
    # The first second is for connections.
    return latencies[per_second:]


def side(name: str, arguments: argparse.Namespace, folder: Path) -> Cluster:
    place = folder / f"{name}-{time.monotonic_ns()}"
    if name == "ottla":
        return Ottla(place, arguments.base_port, {}, arguments.ottla)
    libraries = next(iter(sorted((ROOT / "target/bench").glob("kafka-*/libs"))))
    return Kafka(place, arguments.base_port + 100, {}, libraries, folder / "formatted")


def tls(arguments: argparse.Namespace, folder: Path) -> Iterator[dict[str, object]]:
    """Both sides in turns, each plain and encrypted."""
    authority = Authority(arguments.ottla, folder)
    for number in range(arguments.rounds):
        for name in ("ottla", "kafka"):
            cluster = side(name, arguments, folder)
            add_secure_listener(cluster, authority)
            with running(cluster):
                secure = [f"127.0.0.1:{cluster.base_port + SECURE + i}" for i in range(BROKERS)]
                encrypted = {
                    "bootstrap.servers": ",".join(secure),
                    "security.protocol": "ssl",
                    "ssl.ca.location": str(authority.trusted),
                }
                produce({"bootstrap.servers": cluster.bootstrap}, arguments.seconds / 2)
                for protocol, config in (("plain", {"bootstrap.servers": cluster.bootstrap}), ("tls", encrypted)):
                    figures: dict[str, object] = {"side": name, "round": number, "protocol": protocol}
                    for what, work in (("produce", produce), ("consume", consume)):
                        before = cpu_seconds(cluster)
                        done = work(config, arguments.seconds)
                        figures[f"{what}_cpu_s_per_gb"] = round((cpu_seconds(cluster) - before) / done * 1e9, 2)
                        figures[f"{what}_mb_per_s"] = round(done / arguments.seconds / 1e6)
                    latencies = paced(config, arguments.seconds / 2)
                    figures["p50_ms"] = round(percentile(latencies, 0.5), 2)
                    figures["p99_ms"] = round(percentile(latencies, 0.99), 2)
                    yield figures


def quotas(arguments: argparse.Namespace, folder: Path) -> Iterator[dict[str, object]]:
    """A paced producer beside a greedy one."""
    cluster = side("ottla", arguments, folder)
    with running(cluster):
        quota = [arguments.ottla, "quotas", "set", "--client", "greedy", "producer_byte_rate=5000000"]
        plain: dict[str, object] = {"bootstrap.servers": cluster.bootstrap}
        for beside in ("nobody", "a greedy one", "a greedy one with a quota of 5 MB/s"):
            if "quota" in beside:
                os.sync()
                command = [str(part) for part in (*quota, "--bootstrap-server", cluster.bootstrap)]
                subprocess.run(command, check=True, capture_output=True)
            # A thread would hold up the paced one within this program.
            greedy = get_context("spawn").Process(target=produce, args=(plain | {"client.id": "greedy"}, 2 * arguments.seconds))
            if beside != "nobody":
                greedy.start()
                # What a quota lets through at once is over by then.
                time.sleep(2)
            latencies = paced(plain, arguments.seconds * 0.8)
            if beside != "nobody":
                greedy.kill()
                greedy.join()
            yield {
                "beside": beside,
                "p50_ms": round(percentile(latencies, 0.5), 2),
                "p99_ms": round(percentile(latencies, 0.99), 2),
            }


def connections(arguments: argparse.Namespace, folder: Path) -> Iterator[dict[str, object]]:
    """Clients that connect to a SASL listener, and say nothing or half of a request."""
    cluster = side("ottla", arguments, folder)
    written = cluster.configure

    def configure() -> list[tuple[str, str, Path]]:
        files = written()
        for _, _, path in files:
            text = path.read_text().replace("INTERNAL:PLAINTEXT,PLAINTEXT:PLAINTEXT", "INTERNAL:PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT")
            path.write_text(text + "sasl.enabled.mechanisms=SCRAM-SHA-256\n")
        return files

    cluster.configure = configure
    try:
        cluster.start()
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                socket.create_connection(("127.0.0.1", cluster.base_port), timeout=1).close()
                break
            except OSError:
                assert time.monotonic() < deadline, "the broker does not start"
        time.sleep(3)
        status = Path(f"/proc/{cluster.broker(1).pid}/status")

        def resident() -> float:
            line = next(line for line in status.read_text().splitlines() if line.startswith("VmRSS:"))
            return int(line.split()[1]) / 1024

        before, held = resident(), []
        # The length of a large request, and nothing behind it.
        for said, count in ((b"", 2_500), (b"\x00\x07\xff\xff\x00\x12", 2_500)):
            for _ in range(count):
                client = socket.create_connection(("127.0.0.1", cluster.base_port), timeout=PATIENCE)
                client.sendall(said)
                held.append(client)
        time.sleep(1)
        yield {"connections": len(held), "resident_mib_before": round(before), "resident_mib": round(resident())}
        for client in held:
            client.close()
    finally:
        cluster.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    measurements = {"tls": tls, "quotas": quotas, "connections": connections}
    parser.add_argument("what", choices=measurements)
    parser.add_argument("--seconds", type=float, default=15)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--ottla", type=Path, default=ROOT / "target/release/ottla")
    parser.add_argument("--base-port", type=int, default=15092)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="ottla-security-") as folder:
        measured = []
        for figures in measurements[arguments.what](arguments, Path(folder)):
            print(", ".join(f"{key} {value}" for key, value in figures.items()), file=sys.stderr, flush=True)
            measured.append(figures)
    print(json.dumps(measured, indent=1))


if __name__ == "__main__":
    main()
