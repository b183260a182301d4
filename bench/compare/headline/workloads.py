"""Runs every workload of the headline table on one cluster."""

import time
from collections.abc import Callable
from dataclasses import asdict, dataclass
from pathlib import Path

from ..client import Client, Failed
from ..clusters import BROKERS, Cluster
from ..measure import FLUSH, RECORD_BYTES, SATURATING_NICENESS, Turn, produced
from ..transactions import PARTITIONS as TRANSACTION_PARTITIONS
from ..transactions import STATE_CONFIGS
from ..workloads import CONSUMED_RECORDS, ONE_BY_ONE
from . import Figures
from .keyed_load import PARTITION_COUNTS, RECORDS_PER_SECOND, KeyedLoad
from .usage import CpuSample, disk_counters
from .warm_up import INTERVAL_SECONDS, WarmUpInterval, is_flat

TRANSACTIONAL_PRODUCERS = 16
# Ottla compiles nothing at run time, so its warm-up only has to open connections and fill buffers.
OTTLA_WARM_UP_SECONDS = 5.0
# The time between the start of a bench/load process and its window.
CONNECT_SECONDS = 1


@dataclass(frozen=True)
class Durations:
    """The lengths of windows and warm-ups, in seconds. Each field is a command-line option."""

    keyed_seconds: float
    no_sync_seconds: float
    kafka_keyed_seconds: float
    seconds: float
    max_warm_up_seconds: float
    row_warm_up_seconds: float


class HeadlineTurn(Turn):
    """One system's part of the run. Each row is passed to `keep` as soon as it is measured."""

    def __init__(
        self,
        cluster: Cluster,
        client: Client,
        keyed_load: Path,
        ca_certificate: Path,
        durations: Durations,
        say: Callable[[str], None],
        keep: Callable[[Figures], None],
    ) -> None:
        super().__init__(cluster, client, durations.seconds, say, keep)
        self.keyed_load, self.durations = keyed_load, durations
        self.is_kafka = cluster.name == "kafka"
        self.needs_long_warm_up = self.is_kafka
        self.current_topic: str | None = None
        self.tls_options = ("--property", "security.protocol=ssl", "--property", f"ssl.ca.location={ca_certificate}")

    def run(self) -> None:
        self.start()
        *smaller, largest = PARTITION_COUNTS
        for partitions in smaller:
            self.keyed_rows(partitions)
        self.attempt("one-record", {}, self.one_record)
        self.attempt("transactions", {}, self.transactions)
        self.attempt("produce", {}, lambda _: self.produce_at_maximum_rate("produce", tls=False))
        self.attempt("produce-tls", {}, lambda _: self.produce_at_maximum_rate("produce-tls", tls=True))
        self.attempt("consume", {}, self.consume_with_and_without_tls)
        # This row is last because Kafka needs long to recover from it and to delete its topic.
        self.keyed_rows(largest)
        self.keep({"what": "memory", "peak_mib": self.cluster.peak_memory_mib()})

    def warm_up(self) -> None:
        """Does nothing at startup, because each row warms up with its own load."""

    def keyed_rows(self, partitions: int) -> None:
        self.attempt("keyed", {"partitions": partitions}, self.keyed)
        # The reference follows its row directly, so that both see similar load on the host.
        if not self.is_kafka:
            self.attempt("keyed-no-sync", {"partitions": partitions}, self.keyed_without_sync)

    def keyed(self, row: Figures) -> None:
        """Measures the keyed workload with the system's default durability."""
        seconds = self.durations.kafka_keyed_seconds if self.is_kafka else self.durations.keyed_seconds
        topic = self.replace_topic(f"keyed-{row['partitions']}", row["partitions"], flush=None)
        self.record("keyed", row, self.measure_keyed(topic, row["partitions"], seconds))

    def keyed_without_sync(self, row: Figures) -> None:
        topic = self.replace_topic(f"no-sync-{row['partitions']}", row["partitions"], flush="page cache")
        self.record("keyed-no-sync", row, self.measure_keyed(topic, row["partitions"], self.durations.no_sync_seconds))

    def measure_keyed(self, topic: str, partitions: int, seconds: float) -> Figures:
        load = KeyedLoad(self.keyed_load, self.cluster.bootstrap, topic, partitions)
        try:
            load.await_ready()
            self.settle()
            disk_at_start = disk_counters(self.cluster.folder)
            load.start_schedule()
            warm_up_seconds = self.warm_up_keyed()
            before, disk_before = self.sample(client=[load.process.pid]), disk_counters(self.cluster.folder)
            load.open_window()
            self.wait(seconds)
            after, disk_after = self.sample(client=[load.process.pid]), disk_counters(self.cluster.folder)
            results = load.close_window()
        finally:
            load.kill()
        # Bytes are counted from sync to sync, so that deferring a write beyond the window does not hide it.
        self.settle()
        written_bytes = disk_counters(self.cluster.folder).written_bytes - disk_at_start.written_bytes
        acknowledged, consumed, elapsed = results["acknowledged"], results["consumed"], results["seconds"]
        return {
            "seconds": elapsed,
            "warm_up_seconds": warm_up_seconds,
            "records": acknowledged["records"],
            "offered_per_second": RECORDS_PER_SECOND,
            "records_per_second": acknowledged["records"] / elapsed,
            "consumed_per_second": consumed["records"] / elapsed,
            "acknowledgement_ms": acknowledged["latency_ms"],
            "end_to_end_ms": consumed["latency_ms"],
            "cpu_seconds": after.since(before),
            "jit_share": after.jit_share(before),
            "disk_requests_per_broker_second": (disk_after.requests - disk_before.requests) / BROKERS / elapsed,
            "cache_flushes_per_broker_second": (disk_after.cache_flushes - disk_before.cache_flushes) / BROKERS / elapsed,
            "disk_bytes_per_byte": written_bytes / (acknowledged["total"] * RECORD_BYTES * BROKERS),
        }

    def warm_up_keyed(self) -> float:
        """Lets the running load warm the brokers up, and returns for how long."""
        started = time.monotonic()
        if self.needs_long_warm_up:
            self.needs_long_warm_up = False
            self.warm_up_until_flat()
        elif self.is_kafka:
            self.wait(self.durations.row_warm_up_seconds)
        else:
            self.wait(min(OTTLA_WARM_UP_SECONDS, self.durations.row_warm_up_seconds))
        return time.monotonic() - started

    def warm_up_until_flat(self) -> None:
        intervals: list[WarmUpInterval] = []
        first = previous = self.sample()
        while not is_flat(intervals) and (left := first.at + self.durations.max_warm_up_seconds - previous.at) > 0:
            self.wait(min(INTERVAL_SECONDS, left))
            current = self.sample()
            interval = WarmUpInterval(current.broker_cores(previous), current.jit_share(previous))
            self.say(f"warm-up: brokers use {interval.broker_cores:.2f} cores, {interval.jit_share:.0%} of it for the JIT")
            intervals.append(interval)
            previous = current
        self.keep(
            {
                "what": "warm-up",
                "seconds": previous.at - first.at,
                "flat": is_flat(intervals),
                "intervals": [asdict(interval) for interval in intervals],
            }
        )

    def one_record(self, row: Figures) -> None:
        topic = self.replace_topic("one-record", 1, flush="fsync")
        self.record("one-record", row, produced(self.measure("produce", *self.at(topic), *ONE_BY_ONE)))

    def transactions(self, row: Figures) -> None:
        topic = self.replace_topic("transactions", TRANSACTION_PARTITIONS, flush="fsync")
        arguments = ("transactions", *self.at(topic), "--id", "headline", "--producers", TRANSACTIONAL_PRODUCERS)
        # The first transaction creates the state topic, which must then get the same durability as the records.
        self.call_load(arguments, seconds=0)
        configs = self.configs(FLUSH["fsync"], **STATE_CONFIGS)
        self.client.call("alter-topic", *self.at("__transaction_state"), *configs, timeout=30)
        figures = self.measure(*arguments)
        if not figures["commits"]:
            raise Failed("nothing was committed in the window")
        self.record("transactions", row, figures)

    def produce_at_maximum_rate(self, what: str, tls: bool) -> None:
        topic = self.replace_topic(what, 1, flush="fsync")
        figures = self.measure("produce", *self.connection(topic, tls), niceness=SATURATING_NICENESS)
        self.record(what, {}, produced(figures))

    def consume_with_and_without_tls(self, row: Figures) -> None:
        topic = self.replace_topic("consume", 1, flush="fsync")
        self.client.call("fill", *self.at(topic), "--records", CONSUMED_RECORDS, "--keys", CONSUMED_RECORDS, timeout=120)
        self.settle()
        self.record("consume", row, self.measure("consume", *self.connection(topic, tls=False)))
        self.attempt(
            "consume-tls",
            row,
            lambda _: self.record("consume-tls", row, self.measure("consume", *self.connection(topic, tls=True))),
        )

    def connection(self, topic: str, tls: bool) -> tuple[str, ...]:
        """Returns the arguments with which bench/load reaches a topic."""
        if tls:
            return ("--bootstrap", self.cluster.tls_bootstrap, "--topic", topic, *self.tls_options)
        return ("--bootstrap", self.cluster.bootstrap, "--topic", topic)

    def measure(self, *arguments: object, niceness: int = 0) -> Figures:
        """Measures a bench/load command. Kafka first gets the same load as a warm-up, because each row runs new code."""
        warm_up_seconds = self.durations.row_warm_up_seconds if self.is_kafka else 0
        if warm_up_seconds:
            self.call_load(arguments, max(0, warm_up_seconds - CONNECT_SECONDS), niceness)
        before = self.sample()
        figures = self.call_load(arguments, self.durations.seconds, niceness)
        return figures | {"warm_up_seconds": warm_up_seconds + CONNECT_SECONDS, "jit_share": self.sample().jit_share(before)}

    def call_load(self, arguments: tuple[object, ...], seconds: float, niceness: int = 0) -> Figures:
        window = (*self.window(seconds), "--warm-up-seconds", CONNECT_SECONDS)
        figures: Figures = self.client.call(*arguments, *window, timeout=seconds + 90, niceness=niceness)
        return figures

    def replace_topic(self, name: str, partitions: int, flush: str | None) -> str:
        """Deletes the previous row's topic from the disk, and creates the next. A `flush` of None keeps the system's default."""
        if previous := self.current_topic:
            try:
                self.delete(previous)
            except Failed as failure:
                self.failed("delete", {"topic": previous}, failure)
        self.current_topic = name
        configs = ["--config", "min.insync.replicas=2"]
        if flush:
            configs += ["--config", f"flush.messages={FLUSH[flush]}"]
        self.client.call(
            "create-topic", *self.at(name), "--partitions", partitions, "--replication-factor", BROKERS, *configs, timeout=120
        )
        return name

    def sample(self, **more_groups: list[int]) -> CpuSample:
        groups = {role: [node.pid for node in nodes] for role, nodes in self.cluster.nodes.items()}
        return CpuSample.take(groups | more_groups)

    def wait(self, seconds: float) -> None:
        """Sleeps, but raises an exception as soon as a node has exited."""
        deadline = time.monotonic() + seconds
        while (left := deadline - time.monotonic()) > 0:
            time.sleep(min(1, left))
            self.cluster.check()

    def record(self, what: str, row: Figures, figures: Figures) -> None:
        self.keep({"what": what, **row, **figures})
        name = " ".join(str(part) for part in (what, *row.values()))
        cores = figures["cpu_seconds"]["brokers"] / figures["seconds"]
        self.say(f"{name}: measured for {figures['seconds']:.0f} s; the brokers used {cores:.2f} cores")
