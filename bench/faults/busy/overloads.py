"""Producers offer more than the volumes can store, alone or together with a fault of broker 3."""

import time
from collections.abc import Callable, Iterator
from math import inf

from .. import probe
from ..network import MACHINES
from ..waiting import seconds_since
from . import light_writer
from .run import DEMOTED, RESIGNED, Run

_VICTIM = MACHINES[-1]
_OTHERS = MACHINES[:-1]
# The manual's times for a hung disk and for a slow one.
_HUNG_SECONDS, _DEMOTION_SECONDS = 20, 60
_RESIGNATION_SECONDS = _HUNG_SECONDS + 5


class _Overload:
    def __init__(self, run: Run) -> None:
        self._run = run
        self._committed, self._written = run.committed_bytes(), run.volumes.written_bytes()
        self._load = run.start_load(3)
        run.begin()

    def until(self, share: float, holds: Callable[[], object] = lambda: False) -> float | None:
        """Goes on until this share of --watch has passed. Returns how soon the condition held, if it did."""
        began, held_after = time.monotonic(), None
        for _ in self._seconds(self._run.began + share * self._run.options.watch):
            if held_after is None and holds():
                held_after = seconds_since(began)
        return held_after

    def end(self) -> float:
        """Returns the stored share of a volume's capacity."""
        run = self._run
        committed, written = run.committed_bytes() - self._committed, run.volumes.written_bytes()
        self.ended = time.monotonic()
        totals, seconds = self._load.stop(), self.ended - run.began
        run.note("the overload ends")
        rates = {broker: (written[broker] - self._written[broker]) / seconds / 1e6 for broker in written}
        # Committed records may still be in the page cache, so no more count than a healthy volume has written.
        stored = min(committed / seconds / 1e6, *(rates[broker] for broker in _OTHERS))
        run.figures |= {
            "committed_mb_s": round(committed / seconds / 1e6, 1),
            "volumes_mb_s": [round(rate, 1) for rate in rates.values()],
            "stored_mb_s": round(stored, 1),
            "stored_share": round(stored / run.options.capacity, 3),
            "heavy_failed_writes": totals.failed,
        }
        return stored / run.options.capacity

    def wait_for_backlog(self) -> None:
        """The records in socket buffers are still offered load. Returns when the high watermarks stand still."""
        run, last, last_change = self._run, 0, self.ended

        def stands_still() -> bool:
            nonlocal last, last_change
            if (committed := run.committed_bytes()) != last:
                last, last_change = committed, time.monotonic()
            return seconds_since(last_change) > 1

        if run.wait("the backlog is stored", stands_still):
            run.figures["backlog_stored_s"] = round(last_change - self.ended, 2)

    def _seconds(self, deadline: float) -> Iterator[None]:
        while (remaining := deadline - time.monotonic()) > 0:
            time.sleep(min(remaining, 1))
            self._run.cluster.brokers()
            self._run.note_progress(committed_mb=round(self._run.committed_bytes() / 1e6))
            yield


def overload(run: Run) -> None:
    run.start(*MACHINES)
    p99_before = run.sample_latency("before")
    load = _Overload(run)
    load.until(1)
    run.figures["probe_p99_during_ms"] = run.probe.latency_ms(run.began, 99)
    run.goals["90 % of the sustainable rate is stored"] = load.end() >= 0.9
    load.wait_for_backlog()
    run.check_recovery(p99_before)
    run.check_probe(1)
    run.goals["no resignation, fencing or demotion"] = not any(run.count_faults().values())
    run.goals["no smaller ISR"] = run.smallest_isr == len(MACHINES)
    run.check_alerts(load.ended)


def returning_broker(run: Run) -> None:
    run.start(*MACHINES)
    run.cluster.stop(_VICTIM)
    load = _Overload(run)
    load.until(1 / 6)
    fencings, returned = run.cluster.fencings(), time.monotonic()
    run.cluster.start(_VICTIM)
    caught_up_after = load.until(1, run.is_in_sync)
    load.end()
    run.goals["the broker catches up during the overload"] = caught_up_after is not None
    if run.wait("the broker catches up", run.is_in_sync):
        run.figures["catch_up_s"] = caught_up_after or seconds_since(returned)
    run.check_probe(1)
    faults = run.count_faults()
    run.figures["fencings"] = faults["fencings"] - fencings
    run.goals["no resignation, fencing or demotion"] = sum(faults.values()) == fencings
    run.goals["no smaller ISR"] = run.smallest_isr == len(_OTHERS)
    run.check_alerts(load.ended)


def hung_disk(run: Run) -> None:
    run.start(*MACHINES)
    options, cluster = run.options, run.cluster
    probed = {
        volume: [index for index in probe.PARTITIONS if (volume.path / f"{light_writer.TOPIC}-{index}").exists()]
        for volume in run.volumes.of[_VICTIM]
    }
    hung, healthy = sorted(probed, key=lambda volume: len(probed[volume]))
    load = _Overload(run)
    load.until(1 / 6)
    hung.limit(0, options.sync_ms)
    hung_at = time.monotonic()
    run.note(f"{hung.path.name} hangs")
    run.figures["resigned_after_s"] = after = load.until(5 / 6, lambda: cluster.count_logged(RESIGNED, _VICTIM))
    run.goals[f"the broker resigns within {_RESIGNATION_SECONDS} s"] = after is not None and after < _RESIGNATION_SECONDS
    hung.limit(options.volume_rate, options.sync_ms)
    run.note(f"{hung.path.name} responds")
    load.until(1)
    load.end()
    run.wait("the broker catches up", run.is_in_sync)
    # Only the partitions in the other directory can go on, and only until they fail over too.
    gap = run.probe.longest_gap(run.began, probed[healthy], end=hung_at + min(after or inf, _HUNG_SECONDS))
    run.figures["probe_longest_gap_s"] = gap
    run.figures["probe_longest_gap_with_failover_s"] = run.probe.longest_gap(run.began, probed[healthy])
    run.goals["the probe's longest gap is under 1 s until the resignation"] = gap < 1
    run.count_faults()
    run.goals["no other broker resigns"] = not cluster.count_logged(RESIGNED, *_OTHERS)
    run.check_alerts(load.ended, expected=["BrokerNotReady"])


def slow_disk(run: Run) -> None:
    run.start(*MACHINES)
    options, cluster = run.options, run.cluster
    load = _Overload(run)
    load.until(1 / 6)
    run.volumes.of[_VICTIM][0].limit(options.volume_rate / 10, options.sync_ms)
    run.note(f"the volume of broker {_VICTIM} is slow")
    run.figures["demoted_after_s"] = after = load.until(1, lambda: cluster.count_logged(DEMOTED, *cluster.controllers))
    run.figures["isrs_of_the_slow_broker"] = isrs = sum(_VICTIM in each.isr for each in run.partitions())
    load.end()
    run.figures["probe_longest_gap_s"] = run.probe.longest_gap(run.began)
    faults = run.count_faults()
    run.goals["the disk is demoted within a minute"] = after is not None and after < _DEMOTION_SECONDS and not isrs
    run.goals["no other disk is demoted"] = faults["demotions"] <= 1 and run.smallest_isr >= len(_OTHERS)
    run.goals["no resignation or fencing"] = not faults["resignations"] and not faults["fencings"]
    run.check_alerts(load.ended)
