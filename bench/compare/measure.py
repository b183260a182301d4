"""What is done to one cluster in one round, the same on both sides."""

import os
import socket
import subprocess
import time
from pathlib import Path

from .client import Failed
from .clusters import BROKERS

# flush.messages: 1 is a flush before every acknowledgement; the largest number is Kafka's default, none.
FLUSH = {"fsync": 1, "page cache": 9223372036854775807}
RECORD_BYTES = 1024
PACED_PER_SECOND = 1000
# librdkafka polls without a pause while it has batches ready and five requests on their way, a whole core at
# worst. What brokers can use of that core, they get.
SATURATING_NICENESS = 10
# Until the files of a deleted topic have gone.
SETTLE_SECONDS = 20


class Lengths:
    """Seconds that the windows are open."""

    def __init__(self, seconds):
        self.saturated = seconds


class Turn:
    """One side's part of one round; figures are handed to `keep` as they come."""

    def __init__(self, cluster, client, seconds, say, keep):
        self.cluster, self.client, self.lengths, self.say, self.keep = cluster, client, Lengths(seconds), say, keep

    def create(self, name, partitions, flush_messages, **configs):
        """`configs` have underscores for the dots in their names."""
        configs = self.configs(flush_messages, **configs)
        self.client.call(
            "create-topic", *self.at(name), "--partitions", partitions, "--replication-factor", BROKERS, *configs,
            timeout=360,
        )  # fmt: skip
        return name

    @staticmethod
    def configs(flush_messages, **configs):
        """Of a topic, as arguments."""
        configs |= {"flush_messages": flush_messages, "min_insync_replicas": 2}
        for key, value in configs.items():
            yield from ("--config", f"{key.replace('_', '.')}={value}")

    def produce(self, topic, seconds, *pace):
        figures = self.client.call(
            "produce", *self.at(topic), *self.window(seconds), "--record-bytes", RECORD_BYTES, *pace,
            timeout=seconds + 60, niceness=0 if pace else SATURATING_NICENESS,
        )  # fmt: skip
        return produced(figures)

    def consume(self, topic, seconds):
        return self.client.call("consume", *self.at(topic), *self.window(seconds), timeout=seconds + 60)

    def delete(self, topic):
        """And waits until its memory and its disk are free again."""
        self.client.call("delete-topic", *self.at(topic), timeout=60)
        deadline = time.monotonic() + SETTLE_SECONDS
        while self.cluster.stores(topic) and time.monotonic() < deadline:
            time.sleep(0.2)
        self.settle()

    def settle(self):
        """What is left of earlier rows is written now and not during the next."""
        try:
            subprocess.run(["sync"], timeout=SETTLE_SECONDS)
        except subprocess.TimeoutExpired:
            self.say("the disk is still busy")

    def at(self, topic):
        return ("--bootstrap", self.cluster.bootstrap, "--topic", topic)

    def window(self, seconds):
        return (
            "--seconds", seconds,
            "--pids", f"brokers={self.cluster.pids('brokers')}",
            "--pids", f"controllers={self.cluster.pids('controllers')}",
        )  # fmt: skip


def produced(figures):
    """Figures in which nothing failed."""
    if not figures["records"]:
        raise Failed("no record was acknowledged in the window")
    if figures["failed"] or not figures["drained"]:
        raise Failed(f"{figures['failed']} records failed: {figures['first_failure']}")
    return figures


def congestion_control() -> str:
    """What connections on loopback get."""
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as connection:
        return connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 16).rstrip(b"\0").decode()


def machine():
    """What the figures were taken on."""
    cpu = next(
        (line.split(":", 1)[1].strip() for line in Path("/proc/cpuinfo").read_text().splitlines() if line.startswith("model name")),
        "unknown",
    )  # fmt: skip
    memory_kib = int(Path("/proc/meminfo").read_text().split("MemTotal:")[1].split()[0])
    return {
        "cpu": cpu,
        "cores": os.cpu_count(),
        "memory_gib": round(memory_kib / 1024 / 1024, 1),
        "kernel": os.uname().release,
        "congestion_control": congestion_control(),
    }
