"""The loads that can be measured."""

from dataclasses import dataclass, replace
from enum import Enum, auto

STEADY_SUFFIX = "-steady"


class Kind(Enum):
    PRODUCE = auto()
    CONSUME = auto()
    END_TO_END = auto()


@dataclass(frozen=True)
class Row:
    name: str
    kind: Kind
    partitions: int
    record_bytes: int
    records: int
    # The producer's `batch.size`. None leaves that and `linger.ms` at their defaults.
    batch_bytes: int | None = None
    # Whether the producer takes its payloads from a file, and leaves its warm-up out of its figures.
    is_steady: bool = False

    @property
    def warm_up_records(self) -> int:
        return self.records // 3 if self.is_steady else 0

    def scaled(self, factor: float) -> Row:
        # Fewer records would leave a tool nothing to report.
        return replace(self, records=max(100, round(self.records * factor)))

    def steady(self) -> Row:
        """The same requests from a producer that does less work. The warm-up comes on top of the records."""
        return replace(self, name=self.name + STEADY_SUFFIX, records=self.records * 3 // 2, is_steady=True)


LARGE_BATCHES = Row("large-batches", Kind.PRODUCE, 12, 1024, 1_000_000, batch_bytes=256 << 10)
PRODUCE_ROWS = [
    Row("1-partition", Kind.PRODUCE, 1, 1024, 500_000),
    Row("12-partitions", Kind.PRODUCE, 12, 1024, 500_000),
    Row("100-bytes", Kind.PRODUCE, 12, 100, 3_000_000),
    LARGE_BATCHES,
]
GROUPS = {
    "defaults": [*PRODUCE_ROWS, Row("consume", Kind.CONSUME, 12, 1024, 1_000_000), Row("end-to-end", Kind.END_TO_END, 1, 1024, 8000)],
    "steady": [row.steady() for row in PRODUCE_ROWS],
}
ROWS = {row.name: row for group in GROUPS.values() for row in group}
