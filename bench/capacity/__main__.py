"""Runs the measurements that the results still lack, and reports all of them."""

import argparse
import os
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from ..compare.client import Failed
from ..compare.keyed import programs
from ..compare.processes import Ended
from ..compare.runs import (
    PREPARE_ONLY,
    Interrupted,
    Log,
    raise_on_signals,
    work_directory,
)
from . import chart, disks, results, tables
from .deployment import Deployment, certificate_tool, deploy, save_logs
from .measurement import measure
from .options import parse
from .rows import ROWS, Setup

ERRORS = (Failed, Ended, OSError, RuntimeError, ValueError, subprocess.SubprocessError)
# The options that all measurements of one result must share.
METHOD = ("seconds", "volume_mb_per_s", "volume_requests_per_s")
WARM_UP_ROW_SECONDS = 12


class Run:
    def __init__(self, options: argparse.Namespace, light_load: Path, work: Path) -> None:
        self.options, self.light_load, self.work = options, light_load, work
        options.out.mkdir(parents=True, exist_ok=True)
        self.log = Log(options.out / "run.log")
        sides = {side.name: results.describe(side) for side in options.sides}
        self.results = results.resume(options.out, {key: getattr(options, key) for key in METHOD}, sides)
        self.has_failed = False

    def warm_up(self, name: str, kafka: Deployment, rows: list[str]) -> None:
        """Repeats the rows until the JVMs have almost stopped compiling."""
        deadline = time.monotonic() + self.options.max_warm_up_seconds
        seconds = min(WARM_UP_ROW_SECONDS, self.options.seconds)
        while True:
            share = max(measure(kafka, ROWS[row], seconds)["jit_share"] for row in rows)
            self.log(f"warming up {name}: compiling took up to {share:.0%} of its CPU time")
            if share < tables.WARM_JIT_SHARE or time.monotonic() > deadline:
                return

    def measure_setup(self, setup: Setup) -> None:
        """Each side keeps its processes for all rows of a setup, unless a measurement fails or has limited volumes."""
        sides = {side.name: side for side in self.options.sides if side.supports(setup)}
        rows = [row for row in self.options.rows if ROWS[row].setup == setup]
        plan = results.missing(self.results.values, rows, list(sides), self.options.rounds)
        running: dict[str, Deployment] = {}
        disk_speeds: dict[int, float] = {}
        with ExitStack() as cleanup:
            cleanups = {name: cleanup.enter_context(ExitStack()) for name in sides}
            for number, row, name in plan:
                if number not in disk_speeds:
                    disk_speeds[number] = round(disks.write_speed(self.work))
                try:
                    if name not in running:
                        self.log(f"starting {name}")
                        running[name] = cleanups[name].enter_context(deploy(sides[name], setup, self.options, self.light_load, self.work))
                        if sides[name].is_kafka:
                            self.warm_up(name, running[name], rows)
                    figures = measure(running[name], ROWS[row], self.options.seconds)
                    if setup.volumes:
                        # The broker would begin the next row with the way of syncing that it has found for this one.
                        del running[name]
                        cleanups[name].close()
                    outcome = "{mb_per_s:.1f} MB/s, {cpu_s_per_gb:.1f} CPU s/GB, p99 {p99_ms:.1f} ms".format_map(figures)
                except ERRORS as error:
                    self.has_failed, figures, outcome = True, {"failure": str(error)}, f"failed: {error}"
                    if name in running:
                        save_logs(running.pop(name), self.options.out / f"logs-{name}-{row}-{number}")
                    cleanups[name].close()
                self.results.keep(name, number, {"row": row, "disk_alone_mb_per_s": disk_speeds[number]} | figures)
                self.log(f"round {number}, {row}, {name}: {outcome}")


def prepare(options: argparse.Namespace, setups: list[Setup]) -> Path:
    """Builds or downloads all programs, and returns the load generator."""
    if any(setup.volumes for setup in setups) and os.geteuid() != 0:
        raise Failed("the rows with limited volumes need root")
    if any(setup.volumes == 2 for setup in setups):
        programs.shell("require losetup mkfs.ext4")
    options.sides = [side for side in options.sides if any(map(side.supports, setups))]
    for side in options.sides:
        side.path = programs.kafka(side.path) if side.is_kafka else side.path or programs.ottla()
    if any(setup.tls for setup in setups):
        certificate_tool(options.sides)
    return programs.light_load()


def report(folder: Path, chart_path: Path | None) -> None:
    saved = results.read(folder)
    print(tables.report(saved))
    if chart_path:
        chart_path.write_text(chart.draw(saved))


def main() -> int:
    options = parse()
    raise_on_signals()
    has_failed = False
    try:
        if not options.saved:
            setups = list(dict.fromkeys(ROWS[row].setup for row in options.rows))
            light_load = prepare(options, setups)
            if PREPARE_ONLY:
                return 0
            with work_directory() as work:
                run = Run(options, light_load, work)
                run.log(f"the results go to {options.out}")
                for setup in setups:
                    run.measure_setup(setup)
                has_failed = run.has_failed
        report(options.saved or options.out, options.chart)
    except Interrupted as interrupted:
        print(f"bench/capacity.sh: interrupted; repeat the command with --out {options.out} to continue", file=sys.stderr)
        return interrupted.exit_code
    except ERRORS as error:
        print(f"bench/capacity.sh: {error}", file=sys.stderr)
        return 1 if has_failed else 2
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
