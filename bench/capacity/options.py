"""The command line."""

import argparse
import re
import textwrap
import time
from dataclasses import dataclass, field
from pathlib import Path

from ..compare.keyed.options import executable, jar_directory, parse_setting, positive
from ..compare.keyed.programs import BUILT
from ..compare.runs import positive_number
from .rows import GROUPS, ROWS, Setup


@dataclass
class Side:
    name: str
    # A binary, or the directory of Kafka's jars. None means that it has yet to be built or downloaded.
    path: Path | None = None
    settings: dict[str, str] = field(default_factory=dict)

    @property
    def is_kafka(self) -> bool:
        return self.name.partition("-")[0] == "kafka"

    def supports(self, setup: Setup) -> bool:
        """Kafka leaves its writes to background writeback, which a volume's limits would not slow within a measurement."""
        return not (self.is_kafka and setup.volumes)


def parse_side(text: str) -> Side:
    if re.fullmatch(r"(kafka|ottla)(-[\w.-]+)?", text):
        return Side(text)
    if not (match := re.fullmatch(r"(\w[\w.-]*)=(.+)", text)):
        raise argparse.ArgumentTypeError(f"unknown side {text!r}; use kafka, ottla or NAME=OTTLA_BINARY")
    side = Side(match[1])
    side.path = jar_directory(match[2]) if side.is_kafka else executable(match[2])
    return side


def parse_rows(text: str) -> list[str]:
    rows = [row for name in text.split(",") for row in GROUPS.get(name, [name])]
    if unknown := [row for row in rows if row not in ROWS]:
        raise argparse.ArgumentTypeError(f"unknown row {unknown[0]!r}; --help lists the rows")
    return list(dict.fromkeys(rows))


def parse() -> argparse.Namespace:
    groups = (f"  {name}: {', '.join(rows)}" for name, rows in GROUPS.items() if name != "all")
    parser = argparse.ArgumentParser(
        prog="bench/capacity.sh",
        description="Measures what a cluster can carry, with a client that leaves the cores to the brokers.",
        epilog="groups of rows:\n" + "\n".join(textwrap.fill(line, 100, subsequent_indent="    ", break_on_hyphens=False) for line in groups),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add(
        "sides",
        nargs="*",
        type=parse_side,
        metavar="SIDE",
        help="kafka, ottla, NAME=OTTLA_BINARY, kafka=JARS, or kafka-NAME and ottla-NAME for other settings (kafka ottla)",
    )
    add("--rows", type=parse_rows, default="saturated,latency", help="rows, groups or all, with commas (saturated,latency)")
    add("--rounds", type=positive, default=5, help="the rounds that each row should have in the end (5)")
    add("--seconds", type=positive_number, default=40, help="the length of a measurement (40)")
    add("--set", type=parse_setting, action="append", default=[], metavar="SIDE:KEY=VALUE", help="a setting of one side's nodes")
    add("--max-warm-up-seconds", type=positive_number, default=300, help="after this, Kafka begins no further warm-up pass (300)")
    add("--volume-mb-per-s", type=positive, default=125, help="the write throughput of a limited volume (125)")
    add("--volume-requests-per-s", type=positive, default=3000, help="its write requests (3000)")
    add("--base-port", type=positive, default=15092, help="the first port; each side takes 40 (15092)")
    add("--out", type=Path, metavar="DIR", help="where the results go; measurements that it already holds are not repeated")
    add("--from", dest="saved", type=Path, metavar="DIR", help="measure nothing, and report these results")
    add("--chart", type=Path, metavar="SVG", help="draw the rows of the group chart, for the sides kafka and ottla")
    options = parser.parse_intermixed_args()
    options.sides = options.sides or [Side("kafka"), Side("ottla")]
    options.out = options.out or BUILT / time.strftime("capacity-%Y%m%d-%H%M%S")
    sides = {side.name: side for side in options.sides}
    if len(sides) < len(options.sides):
        parser.error("two sides have the same name")
    for name, key, value in options.set:
        if name not in sides:
            parser.error(f"--set names {name!r}, which is not a side")
        sides[name].settings[key] = value
    for row in options.rows:
        if not any(side.supports(ROWS[row].setup) for side in options.sides):
            parser.error(f"the row {row} runs only on Ottla")
    return options
