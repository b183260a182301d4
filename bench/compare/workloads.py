"""Named workloads, each with one figure of cost: the rows of `gate.sh`, `workload.sh` and `flamegraph.sh`."""

import resource
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from enum import Enum
from typing import Any

from .client import Failed
from .measure import FLUSH, PACED_PER_SECOND, SATURATING_NICENESS, Turn, produced

Figures = dict[str, Any]


class Kind(Enum):
    """What the client does, and the unit of what that costs the brokers."""

    PRODUCE = "CPU s/GB produced"
    COMPRESSED = "CPU s/GB on the wire"
    PACED = "CPU ms/record"
    CONSUME = "CPU s/GB consumed"
    TRANSACTIONS = "CPU ms/transaction"
    OFFSET_COMMITS = "CPU ms/commit"


@dataclass(frozen=True)
class Workload:
    """A topic with three replicas, and what is done to it."""

    kind: Kind
    partitions: int = 1
    flush: str = "fsync"
    # Of the load generator's command.
    options: tuple[object, ...] = ()


# A broker wants 2.3 file descriptors for each replica.
MANY = 10_000 if resource.getrlimit(resource.RLIMIT_NOFILE)[1] >= 24_000 else 8_000
RANDOM_PARTITIONS = ("--property", "sticky.partitioning.linger.ms=0")
ONE_BY_ONE = ("--rate", PACED_PER_SECOND, "--linger-ms", 0, *RANDOM_PARTITIONS)
WORKLOADS = {
    "produce": Workload(Kind.PRODUCE),
    "produce-page-cache": Workload(Kind.PRODUCE, flush="page cache"),
    "produce-100-bytes": Workload(Kind.PRODUCE, options=("--record-bytes", 100, "--in-flight", 65_536)),
    "produce-lz4": Workload(Kind.COMPRESSED, options=("--compression", "lz4")),
    "produce-zstd": Workload(Kind.COMPRESSED, options=("--compression", "zstd")),
    "one-record": Workload(Kind.PACED, options=ONE_BY_ONE),
    "consume": Workload(Kind.CONSUME),
    "consume-12-partitions": Workload(Kind.CONSUME, partitions=12),
    # librdkafka sends one request for each partition.
    "100-partitions": Workload(Kind.PACED, partitions=100, options=("--rate", 2000, *RANDOM_PARTITIONS)),
    "transactions": Workload(Kind.TRANSACTIONS, partitions=12, options=("--id", "workload", "--producers", 16)),
    "offset-commits": Workload(Kind.OFFSET_COMMITS, options=("--group", "workload", "--groups", 16)),
    # Last: its deletion keeps brokers busy for long.
    f"{MANY}-partitions": Workload(Kind.PACED, partitions=MANY, flush="page cache", options=ONE_BY_ONE),
}
COMMIT_COMMANDS = {Kind.TRANSACTIONS: "transactions", Kind.OFFSET_COMMITS: "commits"}
# As many as a consumer reads over and over.
CONSUMED_RECORDS = 524_288
# For the logs of many partitions to be made.
PATIENCE_SECONDS = 240


class WorkloadsTurn(Turn):
    """Measures workloads on a running cluster."""

    # The load before each window.
    warm_up_seconds = 2.0

    def window(self, seconds: float) -> tuple[object, ...]:
        return (*super().window(seconds), "--warm-up-seconds", self.warm_up_seconds)

    @contextmanager
    def topic_for(self, name: str) -> Iterator[None]:
        """The workload's topic, which has its name."""
        workload = WORKLOADS[name]
        self.create(name, workload.partitions, FLUSH[workload.flush])
        if workload.kind is Kind.CONSUME:
            self.client.call("fill", *self.at(name), "--records", CONSUMED_RECORDS, "--keys", CONSUMED_RECORDS, timeout=120)
        if workload.partitions == MANY:
            self.await_service(name)
        self.settle()
        yield
        self.delete(name)

    def await_service(self, topic: str) -> None:
        """Kafka names the leaders of thousands of partitions long before they take records."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while time.monotonic() < deadline:
            with suppress(Failed):
                if self.produce(topic, 5, *ONE_BY_ONE)["records_per_second"] > 0.9 * PACED_PER_SECOND:
                    return

    def measure(self, name: str) -> Figures:
        """What the load generator tells, and the cost."""
        workload, seconds = WORKLOADS[name], self.lengths.saturated
        if workload.kind is Kind.CONSUME:
            figures = self.consume(name, seconds)
        elif command := COMMIT_COMMANDS.get(workload.kind):
            figures = self.client.call(command, *self.at(name), *self.window(seconds), *workload.options, timeout=seconds + 150)
            if figures.get("failed") or not figures["commits"]:
                raise Failed(figures.get("first_failure") or "nothing was committed in the window")
        else:
            niceness = 0 if workload.kind is Kind.PACED else SATURATING_NICENESS
            arguments = (*self.at(name), *self.window(seconds), *workload.options)
            figures = produced(self.client.call("produce", *arguments, timeout=seconds + 60, niceness=niceness))
        return figures | {"cost": figures["cpu_seconds"]["brokers"] / self.work(name, figures)}

    def work(self, name: str, figures: Figures) -> float:
        """What the seconds are divided by."""
        match WORKLOADS[name].kind:
            case Kind.PACED:
                return figures["records"] / 1000
            case Kind.TRANSACTIONS | Kind.OFFSET_COMMITS:
                return figures["commits"] / 1000
            case Kind.COMPRESSED:
                # Batches lie in a log as they came over the wire.
                stored = sum(file.stat().st_size for file in self.cluster.folder.glob(f"data/broker-1/{name}-*/*.log"))
                return stored * figures["records"] / figures["records_sent"] / 1e9
            case _:
                return figures["payload_bytes"] / 1e9
