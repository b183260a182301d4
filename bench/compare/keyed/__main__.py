"""Runs the rounds, and saves each measurement as soon as it ends."""

import argparse
import json
import subprocess
import sys
import time
from dataclasses import asdict
from itertools import cycle
from pathlib import Path

from ..client import Failed
from ..measure import RECORD_BYTES
from ..runs import (
    PREPARE_ONLY,
    Figures,
    Interrupted,
    Log,
    Results,
    failures,
    raise_on_signals,
    touch_memory,
    work_directory,
)
from . import counters, plot, programs, tables
from .options import KAFKA, Row, Side, parse
from .runner import Runner
from .summary import is_warm

LOGGED = (*tables.TIMES, "stolen_cores", "jit_share", "disk_bytes_per_byte", "allocations_per_record", "system_calls_per_record")


class Comparison:
    def __init__(self, options: argparse.Namespace, runner: Runner) -> None:
        self.options, self.runner = options, runner
        self.say = Log(options.out / "run.log")
        head = {
            "nodes": options.nodes,
            "seconds": options.seconds,
            "warm_up_seconds": options.warm_up_seconds,
            "sync_delay_ms": options.sync_delay_ms,
            "producer": "librdkafka" if options.librdkafka else "franz-go",
            "sides": {side.name: {"broker": side.broker_settings, "topic": side.topic_settings} for side in options.sides},
        }
        self.results = Results(options.out / "results.json", head)

    def run(self) -> None:
        for side in self.options.sides:
            self.say(f"{side.name} is {self.runner.servers[side.name]}")
            if side.name == KAFKA:
                self.warm_up(side)
        records = max(row.rate for row in self.options.rows) * (self.options.warm_up_seconds + self.options.seconds)
        touch_memory(2 * records * RECORD_BYTES * self.options.nodes)
        for number in range(1, self.options.rounds + 1):
            self.run_round("timed", number)
        if self.options.count:
            self.run_round("counted", 1)
        if self.options.profile:
            self.run_round("profiled", 1)

    def warm_up(self, kafka: Side) -> None:
        """Rehearses whole measurements, because new topics, connections and rates make the JVM compile again."""
        deadline = time.monotonic() + self.options.max_warm_up_seconds
        windows: list[Figures] = []
        rows = cycle(self.options.rows)
        while not is_warm(windows) and time.monotonic() < deadline:
            if not (figures := self.measure("warm-up", len(windows) + 1, kafka, next(rows))):
                return
            windows.append(figures)
        self.say("Kafka is warm" if is_warm(windows) else "Kafka is not warm yet; raise --max-warm-up-seconds")

    def run_round(self, what: str, number: int) -> None:
        # The order rotates, so that no side is always first.
        first = (number - 1) % len(self.options.sides)
        for row in self.options.rows:
            for side in self.options.sides[first:] + self.options.sides[:first]:
                # perf has no symbols for the code that a JVM compiles.
                if (what, side.name) != ("profiled", KAFKA):
                    self.measure(what, number, side, row)

    def measure(self, what: str, number: int, side: Side, row: Row) -> Figures | None:
        """Returns None after a failure, which is saved and does not end the run."""
        try:
            figures = self.runner.measure(side, row, what)
            outcome = " ".join(f"{key}={figures[key]:.3f}" for key in LOGGED if figures.get(key)) or "done"
        except Exception as failure:  # noqa: BLE001
            figures = {"failure": str(failure) or repr(failure)}
            outcome = f"FAILED: {figures['failure']}"
        self.results.keep(side.name, number, {"what": what, **asdict(row), **figures})
        self.say(f"{what} {number}, {row}, {side.name}: {outcome}")
        return None if "failure" in figures else figures


def compare(options: argparse.Namespace, work: Path) -> int:
    if (options.count or options.profile) and not counters.can_trace():
        raise Failed(f"perf cannot read {counters.SYSTEM_CALL_EVENT}; for --count and --profile, install linux-perf and run as root")
    if options.count:
        programs.shell("require readelf")
    runner = Runner(options, work)
    if PREPARE_ONLY:
        return 0
    options.out = options.out or programs.BUILT / time.strftime("keyed-%Y%m%d-%H%M%S")
    options.out.mkdir(parents=True, exist_ok=True)
    comparison = Comparison(options, runner)
    raise_on_signals()
    try:
        comparison.run()
        exit_code = 1 if failures(comparison.results.values) else 0
    except Interrupted as interrupted:
        exit_code = interrupted.exit_code
    finally:
        runner.close()
    report = tables.report(comparison.results.values)
    (options.out / "tables.md").write_text(report + "\n")
    print(report, flush=True)
    comparison.say(f"the results are in {options.out}")
    return exit_code


def report_saved(path: Path, plot_path: Path | None) -> None:
    try:
        results = json.loads(path.read_bytes())
        print(tables.report(results))
    except (ValueError, KeyError, TypeError) as error:
        raise Failed(f"{path} is not a result of this command ({error!r}); check --from") from error
    if plot_path:
        plot_path.write_text(plot.svg(results))


def main() -> int:
    options = parse()
    try:
        if options.earlier:
            report_saved(options.earlier / "results.json", options.plot)
            return 0
        with work_directory() as work:
            return compare(options, work)
    except (Failed, OSError, subprocess.CalledProcessError) as error:
        print(f"bench/keyed.sh: {error}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
