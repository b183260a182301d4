"""Measures tiered storage on four brokers and a local S3 server whose requests are delayed.

Each size gets a new cluster, in which one topic with three replicas is filled and then left only in the store. The smallest size
also serves the measurements other than the rebuild. A GB is 10^9 bytes of record values.
"""

import argparse
import json
import os
import statistics
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from support.waiting import wait_for

from .client import Client
from .clusters import Ottla, run
from .measure import machine, produced
from .runs import refuse_used_ports
from .slow_store import SlowStore, yield_to_brokers

BROKERS, REPLICAS, PARTITIONS = 4, 3, 12
RECORD_BYTES = 1024
COLD = "cold"
TIERED = ["--config", "remote.storage.enable=true"]
TIMEOUT_SECONDS = 3600


def idle_seconds() -> float:
    idle, waiting = Path("/proc/stat").read_text().split()[4:6]
    return (int(idle) + int(waiting)) / os.sysconf("SC_CLK_TCK")


def spread(values: list[float], unit: str) -> str:
    return f"{statistics.median(values):.1f} {unit} ({min(values):.1f} to {max(values):.1f})"


class Benchmark:
    """One cluster, with its own prefix in the store."""

    def __init__(self, arguments: argparse.Namespace, store: SlowStore, folder: Path) -> None:
        self.arguments, self.store, self.prefix = arguments, store, uuid.uuid4().hex
        settings = store.broker_settings(self.prefix) | {
            "ottla.tier.cache.bytes": arguments.cache_mib << 20,
            "remote.log.manager.task.interval.ms": 1000,
            "log.retention.check.interval.ms": 1000,
            "ottla.replica.recovery.delay.ms": 1000,
        }
        self.cluster = Ottla(folder, arguments.base_port, settings, arguments.ottla, brokers=BROKERS, controllers=1)

    def load(self, command: str, *arguments: object) -> Any:
        return Client(self.arguments.load).call(command, "--bootstrap", self.cluster.bootstrap, *arguments, timeout=TIMEOUT_SECONDS)

    def rows(self, *command: str) -> Any:
        line = [self.arguments.ottla, *command, "--bootstrap-server", self.cluster.bootstrap, "--output", "json"]
        return json.loads(run(line, timeout=60))

    def alter_configs(self, *options: str) -> None:
        run([self.arguments.ottla, "configs", "alter", *options, "--bootstrap-server", self.cluster.bootstrap], timeout=60)

    def wait_for(self, what: str, condition: Callable[[], bool]) -> None:
        wait_for(what, condition, TIMEOUT_SECONDS, pause=0.2)

    def create(self, topic: str, configs: list[str]) -> None:
        self.load("create-topic", "--topic", topic, "--partitions", PARTITIONS, "--replication-factor", REPLICAS, *configs)

    def start(self, gigabytes: float) -> None:
        refuse_used_ports(self.cluster)
        self.load("ready", "--brokers", BROKERS, "--since", self.cluster.start())
        self.wait_for("the store", lambda: not any(row["problem"] for row in self.rows("tier", "brokers")))
        self.create(COLD, [*TIERED, "--config", "local.retention.ms=5000", "--config", "local.retention.bytes=0"])
        self.fill(gigabytes)
        self.wait_for("the upload", lambda: all(row["local_start"] == row["end"] for row in self.rows("tier", "status", COLD)))

    def fill(self, gigabytes: float) -> None:
        records = int(gigabytes * 1e9 / RECORD_BYTES)
        self.load("fill", "--topic", COLD, "--records", records, "--keys", records, "--record-bytes", RECORD_BYTES)

    def read_cold(self, seconds: float, newest: int = 2**62, *properties: str) -> float:
        """Reads the topic's newest records over and over, and returns the MB per second."""
        options = [part for setting in properties for part in ("--property", setting)]
        figures = self.load("consume", "--topic", COLD, "--seconds", seconds, "--newest", newest, *options)
        return float(figures["payload_bytes"] / 1e6 / figures["seconds"])

    def produce_p99_ms(self, configs: list[str]) -> float:
        # Small segments are sealed and uploaded within the measurement.
        topic = uuid.uuid4().hex
        self.create(topic, [*configs, "--config", "segment.bytes=8388608"])
        pace = ["--rate", self.arguments.rate, "--record-bytes", RECORD_BYTES]
        figures = produced(self.load("produce", "--topic", topic, "--seconds", self.arguments.seconds, *pace))
        self.load("delete-topic", "--topic", topic)
        return float(figures["acknowledgement_ms"]["p99"])

    def produce_p99_beside_cold_reader(self, bytes_per_broker: int) -> tuple[float, float]:
        """Returns the p99 of a tiered topic, and the reader's MB per second."""
        self.alter_configs("--cluster", "--set", f"remote.log.manager.fetch.max.bytes.per.second={bytes_per_broker}")
        with ThreadPoolExecutor(initializer=yield_to_brokers) as pool:
            reader = pool.submit(self.read_cold, self.arguments.seconds + 2)
            return self.produce_p99_ms(TIERED), reader.result()

    def broker_cpu_seconds(self) -> float:
        stats = [Path(f"/proc/{node.pid}/stat").read_text().rpartition(")")[2].split() for node in self.cluster.nodes["brokers"]]
        return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")

    def with_cpu_use(self, transfer: Callable[[], float]) -> str:
        """Describes a transfer's MB per second, and the cores that were busy meanwhile."""
        began, idle, brokers = time.monotonic(), idle_seconds(), self.broker_cpu_seconds()
        rate = transfer()
        elapsed = time.monotonic() - began
        busy = (os.cpu_count() or 0) - (idle_seconds() - idle) / elapsed
        in_brokers = (self.broker_cpu_seconds() - brokers) / elapsed
        return f"{rate:.0f} MB/s with {busy:.2f} busy cores, {in_brokers:.2f} of them in brokers"

    def measure_reads(self, gigabytes: float) -> Iterator[tuple[str, str]]:
        seconds, readers = self.arguments.seconds, self.arguments.readers
        plain, control, uploading, limited, unlimited = [], [], [], [], []
        for _ in range(self.arguments.rounds):
            plain.append(self.produce_p99_ms([]))
            with ThreadPoolExecutor(initializer=yield_to_brokers) as pool:
                download = pool.submit(self.store.download_slowly, self.prefix, self.arguments.cold_rate * 1e6, seconds + 1)
                control.append(self.produce_p99_ms([]))
                download.result()
            uploading.append(self.produce_p99_ms(TIERED))
            limited.append(self.produce_p99_beside_cold_reader(int(self.arguments.cold_rate * 1e6 / BROKERS)))
            unlimited.append(self.produce_p99_beside_cold_reader(2**62))
        yield "Produce p99 without tiering", spread(plain, "ms")
        yield "Produce p99 without tiering, beside a limited download by another program", spread(control, "ms")
        yield "Produce p99 with tiering", spread(uploading, "ms")
        for results, reader in ((limited, "a limited"), (unlimited, "an unlimited")):
            latency, rate = spread([p99 for p99, _ in results], "ms"), spread([rate for _, rate in results], "MB/s")
            yield f"Produce p99 with tiering and {reader} cold reader", f"{latency}, while reading {rate}"
        yield "Sequential cold read", self.with_cpu_use(lambda: self.read_cold(seconds))
        yield "Plain parallel download", self.with_cpu_use(lambda: self.store.download_megabytes_per_second(self.prefix))

        # The readers start at different offsets, so that they do not share downloads.
        step = int(gigabytes * 1e9 / RECORD_BYTES / readers)
        with ThreadPoolExecutor(readers, initializer=yield_to_brokers) as pool:
            list(pool.map(lambda n: self.read_cold(seconds, n * step, "queued.max.messages.kbytes=4096"), range(1, readers + 1)))
        peak = self.cluster.peak_memory_mib()["brokers"]
        yield f"Peak memory of a broker with {readers} cold readers and a cache of {self.arguments.cache_mib} MiB", f"{peak:.0f} MiB"

    def rebuild_seconds(self) -> float:
        """Kills a broker, and returns the time until the others hold all replicas. It includes the failure's detection."""
        self.alter_configs("--topic", COLD, "--set", "local.retention.ms=-2")
        self.fill(self.arguments.tail_gigabytes)
        began = time.monotonic()
        self.cluster.broker(BROKERS).kill()

        def is_rebuilt() -> bool:
            partitions = self.rows("topics", "describe", COLD)
            return all(BROKERS not in row["replicas"] and len(row["isr"]) == REPLICAS for row in partitions)

        self.wait_for("the rebuild", is_rebuilt)
        return time.monotonic() - began


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/tiering.sh", description=__doc__)
    for supplied in ("--ottla", "--load"):
        parser.add_argument(supplied, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--gigabytes", type=float, nargs="+", default=[2, 20], help="the retained sizes; the store keeps all of them")
    parser.add_argument("--seconds", type=float, default=20, help="the length of each measurement")
    parser.add_argument("--rounds", type=int, default=3, help="how often the produce latency is measured; 0 measures only the rebuild")
    parser.add_argument("--tail-gigabytes", type=float, default=0.5, help="the records that are not uploaded when a broker is lost")
    parser.add_argument("--latency-ms", type=float, default=30, help="the delay of each request to the store")
    parser.add_argument("--rate", type=int, default=10_000, help="the producer's records per second")
    parser.add_argument("--cold-rate", type=float, default=40, help="the MB per second that the limited cold reader may download")
    parser.add_argument("--readers", type=int, default=100)
    parser.add_argument("--cache-mib", type=int, default=256, help="the smallest size must exceed four caches, or reads are not cold")
    parser.add_argument("--base-port", type=int, default=21000)
    arguments = parser.parse_args()
    store = SlowStore(int(os.environ["OTTLA_TEST_S3_PORT"]), arguments.latency_ms / 1000)
    print(f"A store with {arguments.latency_ms:g} ms of added latency, on {machine()}\n\n| Measure | Value |\n|---|---|")
    for gigabytes in sorted(arguments.gigabytes):
        with tempfile.TemporaryDirectory(prefix="ottla-tiering-bench-") as folder, ExitStack() as cleanup:
            benchmark = Benchmark(arguments, store, Path(folder))
            cleanup.callback(benchmark.cluster.kill)
            benchmark.start(gigabytes)
            if arguments.rounds > 0 and gigabytes == min(arguments.gigabytes):
                for measure, value in benchmark.measure_reads(gigabytes):
                    print(f"| {measure} | {value} |", flush=True)
            print(f"| A lost broker's replicas rebuilt, with {gigabytes:g} GB | {benchmark.rebuild_seconds():.1f} s |", flush=True)


if __name__ == "__main__":
    main()
