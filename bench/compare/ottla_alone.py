"""A cluster of one build of Ottla, ready for workloads: for measurements in which Kafka has no part."""

import argparse
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .client import Client
from .clusters import BROKERS, Ottla
from .keyed.runner import remove_files
from .workloads import WorkloadsTurn

# No workload measures how long a group takes to form.
PROPERTIES = {"group.initial.rebalance.delay.ms": "0"}


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--seconds", type=float, default=10, help="how long each window is open")
    parser.add_argument("--warm-up-seconds", type=float, default=WorkloadsTurn.warm_up_seconds, help="the load before each window")
    parser.add_argument("--base-port", type=int, default=15092)
    parser.add_argument("--ottla", type=Path, required=True)
    parser.add_argument("--load", type=Path, required=True)


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


@contextmanager
def started(program: Path, options: argparse.Namespace, properties: dict[str, str] | None = None) -> Iterator[WorkloadsTurn]:
    client = Client(options.load)
    with tempfile.TemporaryDirectory(prefix="ottla-bench-") as folder:
        cluster = Ottla(folder, options.base_port, PROPERTIES | (properties or {}), program)
        try:
            since = cluster.start()
            client.call("ready", "--bootstrap", cluster.bootstrap, "--brokers", BROKERS, "--since", since, timeout=150)
            turn = WorkloadsTurn(cluster, client, options.seconds, say, keep=None)
            turn.warm_up_seconds = options.warm_up_seconds
            yield turn
        finally:
            cluster.kill()
        remove_files(cluster)
