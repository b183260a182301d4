"""The command line: which sides and rows to measure."""

import argparse
import os
import re
from dataclasses import dataclass, field
from pathlib import Path

from ..runs import positive_number

FLOOR, WRITE_THROUGH_FLOOR, KAFKA = "floor", "floor-write-through", "kafka"
# By the number of brokers.
DEFAULT_ROWS = {3: "5000x12,5000x100,5000x1000,500x100,20000x100", 1: "1000x100,5000x100,10000x100,20000x100,40000x100"}


@dataclass(frozen=True)
class Row:
    rate: int
    partitions: int

    def __str__(self) -> str:
        return f"{self.rate}x{self.partitions}"


@dataclass
class Side:
    name: str
    # A binary, or the directory of Kafka's jars. None means that it has yet to be built or downloaded.
    path: Path | None
    broker_settings: dict[str, str] = field(default_factory=dict)
    topic_settings: dict[str, str] = field(default_factory=dict)

    @property
    def is_floor(self) -> bool:
        return self.name in (FLOOR, WRITE_THROUGH_FLOOR)


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive whole number")
    return int(text)


def executable(text: str) -> Path:
    if not (os.path.isfile(text) and os.access(text, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{text!r} is not an executable file")
    return Path(text).resolve()


def jar_directory(text: str) -> Path:
    if not any(Path(text).glob("kafka*.jar")):
        raise argparse.ArgumentTypeError(f"{text!r} has no Kafka jars; name Kafka's libs directory")
    return Path(text).resolve()


def parse_rows(text: str) -> list[Row]:
    rows = []
    for item in text.split(","):
        if item.count("x") != 1:
            raise argparse.ArgumentTypeError(f"{item!r} is not RATExPARTITIONS, such as 5000x100")
        rows.append(Row(*map(positive, item.split("x"))))
    return list(dict.fromkeys(rows))


def parse_side(text: str) -> Side:
    if text in (FLOOR, WRITE_THROUGH_FLOOR, KAFKA, "ottla"):
        return Side(text, None)
    if not (match := re.fullmatch(r"(\w[\w.-]*)=(.+)", text)):
        raise argparse.ArgumentTypeError(f"unknown side {text!r}; use floor, kafka, ottla or NAME=OTTLA_BINARY")
    name, path = match.groups()
    return Side(name, jar_directory(path) if name == KAFKA else executable(path))


def parse_setting(text: str) -> tuple[str, ...]:
    if not (match := re.fullmatch(r"([^:=]+):([^=]+)=(.*)", text)):
        raise argparse.ArgumentTypeError(f"{text!r} is not SIDE:KEY=VALUE")
    return match.groups()


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="bench/keyed.sh", description="Measures the keyed workload in alternating rounds.", allow_abbrev=False
    )
    add = parser.add_argument
    sides = "floor, floor-write-through, kafka, kafka=JAR_DIRECTORY, NAME=OTTLA_BINARY, or ottla for a release build (floor ottla)"
    add("sides", nargs="*", type=parse_side, metavar="SIDE", help=sides)
    for flag, kind in (("--set", "broker"), ("--topic-set", "topic")):
        add(flag, type=parse_setting, action="append", default=[], metavar="SIDE:KEY=VALUE", help=f"a {kind} setting; repeatable")
    add("--nodes", type=int, choices=(1, 3), default=3, help="the number of brokers and replicas (3)")
    add("--rows", type=parse_rows, metavar="RATExPARTITIONS,...", help=f"({DEFAULT_ROWS[3]}; on one node {DEFAULT_ROWS[1]})")
    add("--rounds", type=positive, default=5, metavar="N", help="how often each side and row is timed (5)")
    for flag, default, meaning in (
        ("--seconds", 40, "the length of a window"),
        ("--warm-up-seconds", 3, "the load before each window"),
        ("--max-warm-up-seconds", 600, "the limit on Kafka's first warm-up"),
    ):
        add(flag, type=positive_number, default=default, metavar="S", help=f"{meaning} ({default})")
    add("--sync-delay-ms", type=positive_number, metavar="MS", help="imitate a slow disk: delay each sync of every side")
    add("--count", action="store_true", help="add an untimed round that counts allocations and system calls")
    add("--profile", action="store_true", help="add an untimed round that splits the CPU time into items of work")
    add("--librdkafka", type=executable, metavar="LOAD_BINARY", help="produce with this build of bench/load instead of franz-go")
    add("--base-port", type=positive, default=15092, metavar="PORT", help="the first of 200 ports (15092)")
    add("--out", type=Path, metavar="DIR", help="where to write results.json, tables.md and run.log")
    add("--from", dest="earlier", type=Path, metavar="DIR", help="measure nothing, and report this run's results")
    add("--plot", type=Path, metavar="SVG", help="with --from: plot latency against throughput")
    return parser


def parse() -> argparse.Namespace:
    parser = build_parser()
    options = parser.parse_intermixed_args()
    if options.earlier and (options.sides or options.rows):
        parser.error("--from reports a whole run; leave out the sides and --rows")
    if options.earlier and not (options.earlier / "results.json").is_file():
        parser.error(f"{options.earlier} has no results.json; --from needs the --out directory of a run")
    if options.plot and not options.earlier:
        parser.error("--plot draws saved results; add --from DIR")
    if options.out and (options.out / "results.json").exists():
        parser.error(f"{options.out} already has results; choose another --out")
    options.rows = options.rows or parse_rows(DEFAULT_ROWS[options.nodes])
    options.sides = options.sides or [Side(FLOOR, None), Side("ottla", None)]
    sides = {side.name: side for side in options.sides}
    if len(sides) < len(options.sides):
        parser.error("two sides have the same name; rename one with NAME=OTTLA_BINARY")
    for name, key, _ in options.set + options.topic_set:
        if name not in sides or sides[name].is_floor:
            parser.error(f"cannot set {key} for {name!r}; name an Ottla or Kafka side of this run")
    for name, key, value in options.set:
        sides[name].broker_settings[key] = value
    for name, key, value in options.topic_set:
        sides[name].topic_settings[key] = value
    return options
