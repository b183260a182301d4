"""The command line: which sides and rows to measure."""

import argparse
import re
from dataclasses import dataclass, replace
from pathlib import Path

from ..keyed.options import KAFKA, executable, jar_directory, positive
from ..runs import positive_number
from .rows import GROUPS, ROWS, Kind, Row

OTTLA, NATS = "ottla", "nats"
# These are also the names of the floor's modes.
DISCARD, SYNC_ONLY = "discard", "sync-only"
LIMITS = (DISCARD, SYNC_ONLY)

SIDES_HELP = """\
sides (default: kafka ottla):
  kafka, kafka=JAR_DIRECTORY   Apache Kafka, warmed up. It does not sync.
  ottla, NAME=OTTLA_BINARY     A release build of this tree, or any binary. It syncs.
  nats                         NATS JetStream, measured with `nats bench`. It does not sync.
  discard                      Acknowledges batches without storing them: the producer's limit.
  sync-only                    Only writes and syncs batches: the disk's limit.

A suffix changes a side: +sync, +nosync, or a delay for each sync such as +5ms. A name keeps its path:
  bench/kafka-tools.sh kafka new=./ottla new+nosync new+5ms nats nats+sync
"""


@dataclass(frozen=True)
class Side:
    # The name with its suffix.
    label: str
    name: str
    # None means that the program has yet to be built or downloaded.
    path: Path | None
    syncs: bool
    sync_delay_ms: float | None

    def supports(self, row: Row) -> bool:
        if self.name in LIMITS:
            return row.kind is Kind.PRODUCE
        # `nats bench` cannot measure the time from a publisher to a consumer.
        return self.name != NATS or row.kind is not Kind.END_TO_END


def parse_side(text: str) -> Side:
    if not (match := re.fullmatch(r"((\w[\w.-]*)(?:\+(sync|nosync|([\d.]+)ms))?)(?:=(.+))?", text)):
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME[+sync|+nosync|+5ms][=PATH]")
    label, name, suffix, delay, path = match.groups()
    if name == NATS and delay:
        raise argparse.ArgumentTypeError("the syncs of NATS cannot be delayed, because Go programs bypass the C library")
    if (name == DISCARD and suffix) or (name == SYNC_ONLY and suffix == "nosync"):
        raise argparse.ArgumentTypeError(f"{name} cannot have +{suffix}")
    if path and name in (NATS, *LIMITS):
        raise argparse.ArgumentTypeError(f"{name} is built from this tree, and takes no path")
    program = (jar_directory if name == KAFKA else executable)(path) if path else None
    syncs = suffix != "nosync" if suffix else name not in (KAFKA, NATS, DISCARD)
    return Side(label, name, program, syncs, positive_number(delay) if delay else None)


def parse_rows(text: str) -> list[Row]:
    rows = []
    for name in text.split(","):
        if name not in GROUPS and name not in ROWS:
            raise argparse.ArgumentTypeError(f"unknown row {name!r}; use {', '.join([*GROUPS, *ROWS])}")
        rows += GROUPS.get(name) or [ROWS[name]]
    return list(dict.fromkeys(rows))


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="bench/kafka-tools.sh",
        description="Runs Kafka's own performance tools against one node of each side, in alternating rounds.",
        epilog=SIDES_HELP,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    add = parser.add_argument
    add("sides", nargs="*", type=parse_side, metavar="SIDE")
    groups = "; ".join(f"{name} is {', '.join(row.name for row in rows)}" for name, rows in GROUPS.items())
    add("--rows", type=parse_rows, metavar="ROW,...", help=f"rows or groups of rows (defaults): {groups}")
    add("--rounds", type=positive, default=5, metavar="N", help="how often each side and row is timed (5)")
    add("--scale", type=positive_number, default=1, metavar="FACTOR", help="multiply every row's number of records (1)")
    add("--max-warm-up-seconds", type=positive_number, default=300, metavar="S", help="Kafka repeats no rows after this time (300)")
    add("--base-port", type=positive, default=15092, metavar="PORT", help="the first port; each side takes 40 (15092)")
    add("--out", type=Path, metavar="DIR", help="where to write results.json, tables.md and run.log")
    add("--from", dest="earlier", type=Path, metavar="DIR", help="measure nothing, and report this run's results")
    return parser


def parse(arguments: list[str] | None = None) -> argparse.Namespace:
    parser = build_parser()
    options = parser.parse_intermixed_args(arguments)
    if options.earlier and (options.sides or options.rows):
        parser.error("--from reports a whole run; leave out the sides and --rows")
    if options.out and (options.out / "results.json").exists():
        parser.error(f"{options.out} already has results; choose another --out")
    options.rows = [row.scaled(options.scale) for row in options.rows or GROUPS["defaults"]]
    sides = options.sides or [parse_side(KAFKA), parse_side(OTTLA)]
    paths = {side.name: side.path for side in sides if side.path}
    options.sides = [replace(side, path=side.path or paths.get(side.name)) for side in sides]
    if len({side.label for side in sides}) < len(sides):
        parser.error("two sides have the same name; rename one with NAME=OTTLA_BINARY")
    for side in options.sides:
        if not side.path and side.name not in (KAFKA, OTTLA, NATS, *LIMITS):
            parser.error(f"unknown side {side.name!r}; name an Ottla binary with {side.name}=PATH")
        if not any(map(side.supports, options.rows)):
            parser.error(f"{side.label} supports none of these rows")
    return options
