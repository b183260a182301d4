"""Decides when a JVM's warm-up is complete."""

from dataclasses import dataclass
from statistics import mean

INTERVAL_SECONDS = 10.0
FLAT_INTERVALS = 3
# The largest deviation of an interval from the mean of the last FLAT_INTERVALS.
FLAT_TOLERANCE = 0.05
# Above this share of the brokers' CPU time, JIT compilation distorts a measurement.
MAX_JIT_SHARE = 0.05


@dataclass(frozen=True)
class WarmUpInterval:
    broker_cores: float
    jit_share: float


def is_flat(intervals: list[WarmUpInterval]) -> bool:
    """Whether the brokers' CPU use has stopped changing.

    CPU use on a saturated machine is constant from the start, so the compiler threads must also be nearly idle.
    """
    latest = intervals[-FLAT_INTERVALS:]
    if len(latest) < FLAT_INTERVALS:
        return False
    cores = mean(interval.broker_cores for interval in latest)
    return all(
        abs(interval.broker_cores - cores) <= FLAT_TOLERANCE * cores and interval.jit_share <= MAX_JIT_SHARE
        for interval in latest
    )
