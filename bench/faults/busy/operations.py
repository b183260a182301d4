"""Routine work and short faults, while producers offer half of what the volumes can store."""

import os
import signal
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress

from .. import probe
from ..cluster import BOOTSTRAP, run_command
from ..network import MACHINES, SPARE_MACHINE
from ..waiting import seconds_since
from .run import HEAVY, Run

_VICTIM = MACHINES[-1]
_HALF = 0.5
# The clients' recovery from an operation's last step belongs to its results.
_AFTERMATH_SECONDS = 5
# No move for this long means that the balancer has finished.
_BALANCED_SECONDS = 6
SLOW_SYNC_MS, _FEW_SYNCS = 1000, 10


@contextmanager
def _under_load(run: Run, lead_seconds: float, expected_alerts: Collection[str] = ()) -> Iterator[None]:
    """The load has run for `lead_seconds` when the operation begins."""
    load = run.start_load(_HALF)
    time.sleep(lead_seconds)
    run.begin()
    run.note_progress()
    yield
    ended = time.monotonic()
    run.figures.setdefault("operation_s", seconds_since(run.began))
    run.note_progress()
    time.sleep(_AFTERMATH_SECONDS)
    totals = load.stop()
    run.check_probe(2)
    remains = bool(probe.partitions(run.witness, HEAVY))
    if remains:
        skipped = totals.skipped / (totals.acknowledged + totals.waiting + totals.skipped)
        run.figures |= {"heavy_failed_writes": totals.failed, "heavy_skipped_share": round(skipped, 3)}
    run.goals["no write fails"] = not run.probe.failures and not (remains and totals.failed)
    faults = run.count_faults()
    run.goals["no resignation or demotion"] = not faults["resignations"] and not faults["demotions"]
    run.check_alerts(ended, expected_alerts)


def _restart(run: Run, broker: int) -> bool:
    """Keeps the broker down for --watch, and returns whether it became ready."""
    run.witness = next(other for other in MACHINES if other != broker)
    run.note(f"broker {broker} stops")
    run.cluster.stop(broker)
    time.sleep(run.options.watch)
    started = time.monotonic()
    run.cluster.start(broker)
    if not run.wait(f"broker {broker} becomes ready", lambda: run.is_ready(broker)):
        return False
    run.figures[f"broker_{broker}_ready_s"] = seconds_since(started)
    run.figures[f"broker_{broker}_missing_isrs"] = sum(broker not in each.isr for each in run.partitions())
    return True


def rolling_restart(run: Run) -> None:
    run.start(*MACHINES)
    with _under_load(run, 5):
        if all(_restart(run, broker) for broker in MACHINES):
            run.wait("every replica is in sync", run.is_in_sync)


def returning_broker(run: Run) -> None:
    run.start(*MACHINES)
    with _under_load(run, 5):
        if _restart(run, _VICTIM):
            run.wait("every replica is in sync", run.is_in_sync)


def drain(run: Run) -> None:
    run.start(*MACHINES, SPARE_MACHINE)
    with _under_load(run, run.options.watch):
        run_command(os.environ["OTTLA_BIN"], "brokers", "drain", str(_VICTIM), "--bootstrap-server", BOOTSTRAP)
        run.wait("the drain ends", lambda: run.is_in_sync(lambda each: _VICTIM not in each.replicas))


def heal(run: Run) -> None:
    run.start(*MACHINES, SPARE_MACHINE)
    with _under_load(run, run.options.watch, expected_alerts=["BrokerNotReady"]):
        run.cluster.kill(_VICTIM)
        run.wait("the healing ends", lambda: run.is_in_sync(lambda each: _VICTIM not in each.replicas))


def add_broker(run: Run) -> None:
    run.start(*MACHINES)
    moved, last_move = 0, 0.0

    def is_balanced() -> bool:
        nonlocal moved, last_move
        count = sum(SPARE_MACHINE in each.replicas for each in run.partitions())
        if not count or count != moved or not run.is_in_sync():
            moved, last_move = count, time.monotonic()
        return seconds_since(last_move) > _BALANCED_SECONDS

    with _under_load(run, run.options.watch):
        run.cluster.start(SPARE_MACHINE)
        run.wait("the balancing ends", is_balanced)
        run.figures |= {"operation_s": round(last_move - run.began, 2), "moved_replicas": moved}


def delete_topic(run: Run) -> None:
    run.start(*MACHINES)

    def is_deleted() -> bool:
        in_use = (volume.path / f"{HEAVY}-{index}" for (volume,) in run.volumes.of.values() for index in indexes)
        return not any(path.exists() for path in in_use)

    indexes = list(probe.partitions(run.witness, HEAVY))
    with _under_load(run, run.options.watch):
        run.admin.delete_topics([HEAVY])[HEAVY].result()
        run.wait("the deletion ends", is_deleted)


def pause(run: Run) -> None:
    run.start(*MACHINES)
    load = run.start_load(_HALF)
    time.sleep(5)
    p99_before, usual_backlog = run.sample_latency("before"), load.totals().waiting
    run.begin()
    run.cluster.send_signal(_VICTIM, signal.SIGSTOP)
    time.sleep(run.options.watch)
    run.cluster.send_signal(_VICTIM, signal.SIGCONT)
    resumed = time.monotonic()
    # The producers hold no more than before, give or take a tenth of a second of the load.
    tolerance = _HALF * run.options.capacity * 1e5 / run.options.record_bytes
    if run.wait("the backlog is stored", lambda: load.totals().waiting <= usual_backlog + tolerance and run.is_in_sync()):
        run.figures["backlog_stored_s"] = seconds_since(resumed)
        run.check_recovery(p99_before)
    run.figures |= {"probe_longest_gap_s": run.probe.longest_gap(run.began), "heavy_failed_writes": load.stop().failed}
    run.count_faults()
    run.check_alerts(time.monotonic())


def demoted_failover(run: Run) -> None:
    """It has no heavy load. Broker 1 leads every partition, and broker 2 is the only other member of their ISRs."""
    leader, run.witness, slow = MACHINES
    run.start(*MACHINES, assignment=[list(MACHINES)] * (run.options.partitions or 200))
    # A log joins the journal only after its first flushes.
    for _ in range(3):
        run.write_to_every_partition()
    run.begin()
    run.cluster.slow_syncs_down(slow)
    if not run.wait("the slow disk is demoted", lambda: {slow in each.isr for each in run.partitions()} == {False}):
        return
    run.figures["demoted_after_s"] = seconds_since(run.began)
    # The slow broker must also store the metadata of its demotion.
    time.sleep(_FEW_SYNCS * SLOW_SYNC_MS / 1000)
    run.begin()
    run.cluster.kill(leader)
    with suppress(TimeoutError):
        run.write_to_every_partition()
    seconds = seconds_since(run.began)
    run.figures["failover_s"] = seconds if seconds < run.options.timeout else None
    limit = min(_FEW_SYNCS * SLOW_SYNC_MS / 1000, run.options.timeout)
    run.goals[f"the failover takes at most {_FEW_SYNCS} slow syncs"] = seconds < limit
    run.count_faults()
    run.check_alerts(time.monotonic(), expected=["BrokerNotReady"])
