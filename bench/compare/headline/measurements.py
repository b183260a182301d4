"""The rows of the tables, and the values that are derived from a run's stored measurements."""

from dataclasses import dataclass
from enum import Enum

from ..measure import PACED_PER_SECOND
from . import Figures
from .keyed_load import PARTITION_COUNTS
from .workloads import TRANSACTIONAL_PRODUCERS

# A machine is saturated if at least this share of its cores was busy or taken by the host.
SATURATED_SHARE = 0.9
# A system fell behind if its rate differs from a fixed offered rate by more than this share. A higher rate means that it was
# still working off a backlog from the warm-up.
RATE_TOLERANCE = 0.05


class CpuUnit(Enum):
    """The unit of the brokers' CPU cost."""

    CORES = "cores"
    PER_GB = "s/GB"
    PER_RECORD = "ms/record"
    PER_COMMIT = "ms/commit"


@dataclass(frozen=True)
class Row:
    title: str
    # The `what` of its measurements in results.json.
    what: str
    unit: CpuUnit
    # The key of its latencies. Rows at the maximum rate have none, because they would show the client's queue.
    latency: str | None = None
    partitions: int | None = None


def keyed_row(partitions: int, what: str = "keyed") -> Row:
    return Row(f"Keyed, {partitions:,} partitions", what, CpuUnit.CORES, "acknowledgement_ms", partitions)


ROWS = (
    *map(keyed_row, PARTITION_COUNTS),
    Row("Produce, one partition", "produce", CpuUnit.PER_GB),
    Row("Consume, one partition", "consume", CpuUnit.PER_GB),
    Row(f"{PACED_PER_SECOND:,} single records/s", "one-record", CpuUnit.PER_RECORD, "acknowledgement_ms"),
    Row(f"Transactions, {TRANSACTIONAL_PRODUCERS} producers", "transactions", CpuUnit.PER_COMMIT, "transaction_ms"),
    Row("Produce with TLS", "produce-tls", CpuUnit.PER_GB),
    Row("Consume with TLS", "consume-tls", CpuUnit.PER_GB),
)


@dataclass(frozen=True)
class Measurement:
    """One system's successful result for one row."""

    row: Row
    figures: Figures
    machine_cores: int

    def cores(self, group: str) -> float:
        return float(self.figures["cpu_seconds"][group] / self.figures["seconds"])

    @property
    def cpu_cost(self) -> float:
        """The brokers' CPU time, in the row's unit."""
        match self.row.unit:
            case CpuUnit.CORES:
                work = self.figures["seconds"]
            case CpuUnit.PER_GB:
                work = self.figures["payload_bytes"] / 1e9
            case CpuUnit.PER_RECORD:
                work = self.figures["records"] / 1000
            case CpuUnit.PER_COMMIT:
                work = self.figures["commits"] / 1000
        return float(self.figures["cpu_seconds"]["brokers"] / work)

    @property
    def rate(self) -> float:
        """Records or commits per second."""
        return float(self.figures["commits_per_second" if self.row.unit is CpuUnit.PER_COMMIT else "records_per_second"])

    def latency_ms(self, rank: str) -> float | None:
        return self.figures[self.row.latency][rank] if self.row.latency else None

    @property
    def machine_share(self) -> float:
        return sum(map(self.cores, self.figures["cpu_seconds"])) / self.machine_cores

    @property
    def saturated(self) -> bool:
        return self.machine_share >= SATURATED_SHARE

    @property
    def fell_behind(self) -> bool:
        match self.row.unit:
            case CpuUnit.CORES:
                offered, rates = self.figures["offered_per_second"], [self.rate, self.figures["consumed_per_second"]]
            case CpuUnit.PER_RECORD:
                offered, rates = PACED_PER_SECOND, [self.rate]
            case _:
                return False
        return any(abs(rate / offered - 1) > RATE_TOLERANCE for rate in rates)


class Run:
    """The contents of results.json. A run that was cut short lacks its later measurements."""

    def __init__(self, results: Figures) -> None:
        self.results = results

    def entry(self, side: str, what: str, partitions: int | None = None) -> Figures | None:
        """Returns what was stored for a measurement, which may be a failure."""
        entries: list[Figures] = self.results["measurements"]
        matching = (one for one in entries if (one["side"], one["what"], one.get("partitions")) == (side, what, partitions))
        return next(matching, None)

    def measurement(self, side: str, row: Row) -> Measurement | None:
        entry = self.entry(side, row.what, row.partitions)
        if entry is None or "failure" in entry:
            return None
        return Measurement(row, entry, self.results["machine"]["cores"])

    def failures(self) -> list[Figures]:
        return [one for one in self.results["measurements"] if "failure" in one]
