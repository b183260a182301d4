"""The rows of the command line. Their CPU time is that of the command alone."""

from functools import partial

from ..compare.keyed import programs
from . import orders
from .kafka_rows import commit_groups
from .rows import Measure, row
from .target import Target, run_command

RECORDS = (50_000, 500_000)


def kcat(target: Target, topic: str, *options: str) -> list[str]:
    programs.shell("require kcat")
    return ["kcat", "-q", "-b", target.address, "-t", topic, *options]


def produce(form: str, target: Target, size: int) -> Measure:
    """The peer always writes plain JSON lines."""
    count, topic = target.scaled(size), target.topic(orders.PARTITIONS)
    command, peer = orders.producing(target, topic, form), kcat(target, target.topic(orders.PARTITIONS), "-P")
    plain = orders.input_file(target, count)
    own = orders.input_file(target, count, as_csv=True) if form == "csv" else plain
    return lambda: run_command(command, count, own).beside("kcat", run_command(peer, count, plain))


def consume(form: str, target: Target, size: int) -> Measure:
    """The peer decodes nothing."""
    count = target.scaled(size)
    topic = orders.stored(target, count, form)
    command = target.ottla("consume", topic, "--from-beginning", "--exit", *(["--decode"] if form in orders.SCHEMAS else []))
    peer = kcat(target, topic, "-C", "-e")
    return lambda: run_command(command, count).beside("kcat", run_command(peer, count))


for name in ("json", "csv", *orders.SCHEMAS):
    row(f"produce-{name}", "a record of `ottla produce`", RECORDS, "records")(partial(produce, name))
for name in ("json", *orders.SCHEMAS):
    row(f"consume-{name}", "a record of `ottla consume`", RECORDS, "records")(partial(consume, name))


@row("groups-lag", "`ottla groups lag`, with ten offsets each", (1000, 10_000), "groups")
def groups_lag(target: Target, groups: int) -> Measure:
    commit_groups(target, target.scaled(groups))
    return partial(run_command, target.ottla("groups", "lag"), 1)
