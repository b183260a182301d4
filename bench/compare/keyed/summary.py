"""Combines the rounds of a run, and decides which of its figures can be compared."""

from dataclasses import dataclass
from statistics import median

from ..runs import Figures
from .options import Row

# A machine is saturated if at least this share of its cores was busy or taken by the host.
SATURATED_SHARE = 0.9
# A side fell behind if its rate differs from the offered one by more than this share. A higher rate comes from an earlier backlog.
RATE_TOLERANCE = 0.05
MAX_JIT_SHARE = 0.02
WARM_WINDOWS = 3


def is_warm(windows: list[Figures]) -> bool:
    """Whether compilation took less than MAX_JIT_SHARE of the brokers' CPU time over the last WARM_WINDOWS windows."""
    latest = windows[-WARM_WINDOWS:]
    compiling = sum(one["jit_share"] * one["brokers_cores"] for one in latest)
    return len(latest) == WARM_WINDOWS and compiling < MAX_JIT_SHARE * sum(one["brokers_cores"] for one in latest)


def fell_behind(one: Figures) -> bool:
    return any(abs(one[key] / one["rate"] - 1) > RATE_TOLERANCE for key in ("records_per_second", "consumed_per_second"))


def busy_cores(one: Figures) -> float:
    return float(sum(value for key, value in one.items() if key.endswith("_cores")))


@dataclass(frozen=True)
class Rounds:
    """The successful measurements of one side and row."""

    measurements: list[Figures]

    @property
    def timed(self) -> list[Figures]:
        return [one for one in self.measurements if one["what"] == "timed"]

    @property
    def is_sustained(self) -> bool:
        """Whether the side kept up with the offered rate in most rounds."""
        return 2 * sum(map(fell_behind, self.timed)) < len(self.timed)

    @property
    def is_compiling(self) -> bool:
        return (self.median("jit_share") or 0) >= MAX_JIT_SHARE

    def values(self, key: str) -> list[float]:
        return [one[key] for one in self.measurements if one.get(key) is not None]

    def median(self, key: str) -> float | None:
        return median(values) if (values := self.values(key)) else None

    def saturated_rounds(self, cores: int) -> int:
        return sum(busy_cores(one) >= SATURATED_SHARE * cores for one in self.timed)


def by_row_and_side(results: Figures) -> dict[Row, dict[str, Rounds]]:
    rows: dict[Row, dict[str, Rounds]] = {}
    for one in results["measurements"]:
        if one["what"] != "warm-up" and "failure" not in one:
            sides = rows.setdefault(Row(one["rate"], one["partitions"]), {name: Rounds([]) for name in results["sides"]})
            sides[one["side"]].measurements.append(one)
    return rows
