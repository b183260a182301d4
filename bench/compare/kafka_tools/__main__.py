"""Runs the rounds, and saves each measurement as soon as it ends."""

import argparse
import json
import shutil
import subprocess
import sys
import time
from dataclasses import replace
from pathlib import Path

from ..client import Failed
from ..keyed import programs
from ..keyed.options import KAFKA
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
from . import tables
from .java_tools import JavaTools
from .nats import Nats
from .options import LIMITS, NATS, parse
from .rows import Kind, Row
from .systems import Broker, Limit, System

PORTS_PER_SIDE = 40
# Kafka is warm when compilation took less than this share of its CPU time in a pass over the rows.
MAX_JIT_SHARE = 0.05
LOGGED = ("mb_per_second", "mean_ms", "cpu_seconds", "jit_share", "client_cores", "stolen_cores")


def build_systems(options: argparse.Namespace, work: Path) -> list[System]:
    """Downloads and builds every program, but starts none."""
    tools, keyed_load = JavaTools(programs.kafka_tools(), work), programs.keyed_load()
    systems: list[System] = []
    for index, side in enumerate(options.sides):
        folder, port = work / side.label, options.base_port + index * PORTS_PER_SIDE
        if side.sync_delay_ms:
            programs.slow_sync()
        if side.name == NATS:
            systems.append(Nats(side, programs.nats(), folder, port))
        elif side.name in LIMITS:
            systems.append(Limit(side, programs.floor(), folder, port, tools))
        else:
            program = programs.kafka(side.path) if side.name == KAFKA else side.path or programs.ottla()
            systems.append(Broker(side, program, folder, port, tools, keyed_load))
    return systems


class Comparison:
    def __init__(self, options: argparse.Namespace, systems: list[System]) -> None:
        self.options, self.systems = options, systems
        self.say = Log(options.out / "run.log")
        head = {
            "scale": options.scale,
            "rows": [row.name for row in options.rows],
            "sides": {side.label: {"syncs": side.syncs, "sync_delay_ms": side.sync_delay_ms} for side in options.sides},
        }
        self.results = Results(options.out / "results.json", head)

    def run(self) -> None:
        rows = self.options.rows
        # Each side keeps the topic that it consumes, beside the one topic that is being written.
        kept = sum(row.records * row.record_bytes for row in rows if row.kind is Kind.CONSUME) * len(self.systems)
        touch_memory(kept + 2 * max(row.records * row.record_bytes for row in rows))
        for system in self.systems:
            if system.side.name == KAFKA:
                self.warm_up(system)
        for number in range(1, self.options.rounds + 1):
            # The order rotates, so that no side is always first.
            first = (number - 1) % len(self.systems)
            for row in rows:
                for system in self.systems[first:] + self.systems[:first]:
                    if system.side.supports(row):
                        self.measure("timed", number, system, row)

    def warm_up(self, kafka: System) -> None:
        """Rehearses every row at least once. Payloads from a file give the broker the same requests in less time."""
        rows = [replace(row, is_steady=row.kind is Kind.PRODUCE) for row in self.options.rows]
        deadline, number = time.monotonic() + self.options.max_warm_up_seconds, 1
        while True:
            passed = [figures for row in rows if (figures := self.measure("warm-up", number, kafka, row))]
            if len(passed) < len(rows):
                return
            compiling = sum(one["jit_share"] * one["seconds"] for one in passed) / sum(one["seconds"] for one in passed)
            if compiling < MAX_JIT_SHARE or time.monotonic() > deadline:
                self.say(f"compilation took {compiling:.1%} of Kafka's CPU time in the last pass of its warm-up")
                return
            number += 1

    def measure(self, what: str, number: int, system: System, row: Row) -> Figures | None:
        """Returns None after a failure, which is saved and does not end the run."""
        label = system.side.label
        try:
            figures = system.measure(row)
            outcome = " ".join(f"{key}={figures[key]:.2f}" for key in LOGGED if figures.get(key))
        except Exception as failure:  # noqa: BLE001
            figures = {"failure": str(failure) or repr(failure)}
            outcome = f"FAILED: {figures['failure']}"
            if system.cluster and (logs := system.cluster.folder / "logs").exists():
                shutil.copytree(logs, self.options.out / f"logs-{label}", dirs_exist_ok=True)
        self.results.keep(label, number, {"what": what, "row": row.name, **figures})
        self.say(f"{what} {number}, {row.name}, {label}: {outcome}")
        return None if "failure" in figures else figures


def compare(options: argparse.Namespace, work: Path) -> int:
    systems = build_systems(options, work)
    if PREPARE_ONLY:
        return 0
    options.out = options.out or programs.BUILT / time.strftime("kafka-tools-run-%Y%m%d-%H%M%S")
    options.out.mkdir(parents=True, exist_ok=True)
    comparison = Comparison(options, systems)
    raise_on_signals()
    try:
        comparison.run()
        exit_code = 1 if failures(comparison.results.values) else 0
    except Interrupted as interrupted:
        exit_code = interrupted.exit_code
    finally:
        for system in systems:
            system.close()
    report = tables.report(comparison.results.values)
    (options.out / "tables.md").write_text(report + "\n")
    print(report, flush=True)
    comparison.say(f"the results are in {options.out}")
    return exit_code


def report_saved(path: Path) -> None:
    try:
        print(tables.report(json.loads(path.read_bytes())))
    except (ValueError, KeyError, TypeError) as error:
        raise Failed(f"{path} is not a result of this command ({error!r}); check --from") from error


def main() -> int:
    options = parse()
    try:
        if options.earlier:
            report_saved(options.earlier / "results.json")
            return 0
        with work_directory() as work:
            return compare(options, work)
    except (Failed, OSError, RuntimeError, subprocess.CalledProcessError) as error:
        print(f"bench/kafka-tools.sh: {error}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
