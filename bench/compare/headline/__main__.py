"""Measures the headline table in one run: every workload on one Ottla cluster, and then on one Kafka cluster."""

import argparse
import json
import math
import os
import shutil
import signal
import sys
import tempfile
import traceback
from dataclasses import fields
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from types import FrameType

from ..__main__ import ROOT, TOUCHED_MIB, Log, Results, refuse_used_ports
from ..client import Client
from ..clusters import Cluster, Kafka, Ottla, run
from ..measure import machine
from .measurements import Run
from .publish import publish
from .tables import SIDES, full_report
from .usage import disk_statistics
from .workloads import Durations, HeadlineTurn

NEEDED_GIB = 30
# For each field of `Durations`: the default, the value with --quick, and the help.
DURATION_OPTIONS = {
    "keyed_seconds": (300, 3, "the window of the keyed rows with Ottla's default sync"),
    "no_sync_seconds": (60, 3, "the window of the keyed rows on Ottla without sync"),
    "kafka_keyed_seconds": (60, 3, "the window of the keyed rows on Kafka"),
    "seconds": (15, 2, "the window of every other row"),
    "max_warm_up_seconds": (600, 5, "the limit on Kafka's first warm-up, which ends when its CPU use is flat"),
    "row_warm_up_seconds": (20, 1, "Kafka's warm-up before each later row"),
}


class Interrupted(BaseException):
    """A signal or --time-limit ended the run. It is not an `Exception`, so that no row records it as its failure."""

    def __init__(self, number: int) -> None:
        self.signal = signal.Signals(number)


def interrupt(number: int, _frame: FrameType | None) -> None:
    raise Interrupted(number)


def positive_seconds(text: str) -> float:
    seconds = float(text)
    if not 0 < seconds < math.inf:
        raise argparse.ArgumentTypeError(f"{text} is not a positive number of seconds")
    return seconds


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench/compare.sh --headline", description=__doc__, allow_abbrev=False)
    for name, (default, _, meaning) in DURATION_OPTIONS.items():
        parser.add_argument(f"--{name.replace('_', '-')}", type=positive_seconds, metavar="S", help=f"{meaning} ({default})")
    parser.add_argument("--quick", action="store_true", help="use windows of a few seconds, to check the setup")
    parser.add_argument("--time-limit", type=positive_seconds, metavar="S", help="stop after this time with the finished rows")
    parser.add_argument("--only", choices=SIDES, help="measure only one system")
    parser.add_argument("--base-port", type=int, default=15092, metavar="PORT")
    parser.add_argument("--out", type=Path, metavar="DIR", help="where to write results.json, tables.md and run.log")
    parser.add_argument("--from", dest="earlier", type=Path, metavar="DIR", help="measure nothing, and use this run's results")
    parser.add_argument("--publish", action="store_true", help="update bench/results/")
    # bench/compare.sh passes these.
    for name in ("--ottla", "--load", "--keyed-load", "--kafka"):
        parser.add_argument(name, type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--versions", type=json.loads, help=argparse.SUPPRESS)
    parser.add_argument("--commit", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.earlier and not (options.earlier / "results.json").is_file():
        parser.error(f"{options.earlier} has no results.json; --from needs the --out directory of a run")
    for name, (default, quick, _) in DURATION_OPTIONS.items():
        if getattr(options, name) is None:
            setattr(options, name, quick if options.quick else default)
    return options


def disk_problem(work: Path) -> str | None:
    if not disk_statistics(work).exists():
        return f"{work} is not on a block device with statistics"
    if (free_gib := shutil.disk_usage(work).free >> 30) < NEEDED_GIB:
        return f"{work} has {free_gib} GiB free, but the run needs {NEEDED_GIB}"
    return None


def issue_certificate(ottla: Path, work: Path) -> tuple[Path, Path]:
    """Returns a keystore for the TLS listeners of both systems, and the certificate of its CA."""
    authority, keystore = work / "authority", work / "broker.pem"
    run([ottla, "certificates", "create-authority", "--authority", authority], timeout=30)
    subject = ("--node", 1, "--host", "127.0.0.1")
    run([ottla, "certificates", "issue", "--authority", authority, *subject, "--out", keystore], timeout=30)
    return keystore, authority / "ca.pem"


def measure_systems(options: argparse.Namespace, work: Path, results: Results, say: Log) -> None:
    """A failure of one system is recorded, and the other system is still measured."""
    keystore, ca_certificate = issue_certificate(options.ottla, work)
    durations = Durations(**{field.name: getattr(options, field.name) for field in fields(Durations)})
    client = Client(options.load)
    layout = {"controllers": 1, "keystore": keystore}
    clusters: list[Cluster] = [
        Ottla(work / "ottla", options.base_port, {}, options.ottla, **layout),
        Kafka(work / "kafka", options.base_port + 100, {}, options.kafka, work / "formatted", **layout),
    ]
    for cluster in clusters:
        if options.only not in (None, cluster.name):
            continue
        say.place = f"{cluster.name}: "
        say("starting")
        keep = partial(results.keep, cluster.name, 1)
        try:
            refuse_used_ports(cluster)
            os.sync()
            if not options.quick:
                client.call("touch", "--mib", TOUCHED_MIB, timeout=300)
            HeadlineTurn(cluster, client, options.keyed_load, ca_certificate, durations, say, keep).run()
        except Exception as failure:  # noqa: BLE001
            say(f"FAILED: {traceback.format_exc()}")
            keep({"what": "cluster", "failure": str(failure) or repr(failure)})
            # The failed row's topic may be large, and the other system needs the space.
            cluster.kill()
            shutil.rmtree(cluster.folder / "data", ignore_errors=True)
        finally:
            cluster.kill()
            if (cluster.folder / "logs").exists():
                shutil.copytree(cluster.folder / "logs", options.out / f"logs-{cluster.name}", dirs_exist_ok=True)
            say.place = ""


def measure(options: argparse.Namespace, work: Path) -> int:
    """Returns the exit code."""
    options.out.mkdir(parents=True, exist_ok=True)
    say = Log(options.out / "run.log")
    if problem := disk_problem(work):
        say(f"{problem}; set TMPDIR to another directory")
        return 2
    head = {"started": datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC"), "commit": options.commit}
    results = Results(options.out / "results.json", head | {"versions": options.versions, "machine": machine()})
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGALRM):
        signal.signal(number, interrupt)
    stopped_by = None
    try:
        signal.alarm(math.ceil(options.time_limit or 0))
        measure_systems(options, work, results, say)
    except Interrupted as interrupted:
        stopped_by = interrupted.signal
        say(f"stopped by {'--time-limit' if stopped_by is signal.SIGALRM else stopped_by.name}")
    signal.alarm(0)
    measured = Run(results.values)
    (options.out / "tables.md").write_text(full_report(measured) + "\n")
    say(f"the results are in {options.out}; `bench/compare.sh --headline --from {options.out} --publish` publishes them")
    if stopped_by and stopped_by is not signal.SIGALRM:
        return 128 + stopped_by
    report(measured, options)
    return 1 if stopped_by or measured.failures() else 0


def report(measured: Run, options: argparse.Namespace) -> None:
    print(full_report(measured), flush=True)
    if options.publish:
        for path in publish(measured, ROOT):
            print(f"wrote {path}", file=sys.stderr)


def main() -> int:
    options = parse()
    if options.earlier:
        report(Run(json.loads((options.earlier / "results.json").read_text())), options)
        return 0
    # Removing the last row's thousands of directories can take a minute, so it happens after the results are reported.
    with tempfile.TemporaryDirectory(prefix="ottla-bench-") as work:
        return measure(options, Path(work))


if __name__ == "__main__":
    sys.exit(main())
