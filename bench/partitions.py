#!/usr/bin/env python3
"""Many partitions on a few brokers: creation, idle cost, and the start after all were killed.

    bench/partitions.py [--partitions 100000] [--replicas 1] [--brokers 3] [--ottla target/release/ottla] [--load target/release/load]

A broker accepts eight replicas for each file descriptor (ulimit -Hn).
"""

import argparse
import os
import tempfile
import time
import urllib.request
from contextlib import suppress
from pathlib import Path

from compare.client import Client
from compare.clusters import BROKERS, Ottla

ROOT = Path(__file__).resolve().parent.parent
TOPIC_PARTITIONS = 10_000
IDLE_SECONDS = 10
PATIENCE = 600


def stat(pid: int) -> tuple[float, float]:
    """Processor seconds so far, and resident MB."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"), int(fields[21]) * os.sysconf("SC_PAGE_SIZE") / 1e6


def await_ready(cluster: Ottla) -> None:
    waiting, deadline = list(range(cluster.brokers)), time.monotonic() + PATIENCE
    while waiting:
        cluster.check()
        if time.monotonic() > deadline:
            raise TimeoutError(f"not ready after {PATIENCE} s")
        with suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{cluster.base_port + waiting[-1]}/readyz"):
            waiting.pop()
        time.sleep(0.05)


def create(cluster: Ottla, arguments: argparse.Namespace) -> None:
    began = time.monotonic()
    for first in range(0, arguments.partitions, TOPIC_PARTITIONS):
        shape = ("--partitions", min(TOPIC_PARTITIONS, arguments.partitions - first), "--replication-factor", arguments.replicas)
        Client(arguments.load).call("create-topic", "--bootstrap", cluster.bootstrap, "--topic", f"from-{first}", *shape, timeout=PATIENCE)
    print(f"created in {time.monotonic() - began:.1f} s", flush=True)


def idle(cluster: Ottla) -> None:
    time.sleep(IDLE_SECONDS / 2)
    before = sum(stat(node.pid)[0] for node in cluster.nodes["brokers"])
    time.sleep(IDLE_SECONDS)
    seconds, resident = zip(*(stat(node.pid) for node in cluster.nodes["brokers"]))
    print(f"an idle broker: {max(resident):.0f} MB, {(sum(seconds) - before) / cluster.brokers / IDLE_SECONDS:.1%} of a core", flush=True)


def restart(cluster: Ottla) -> None:
    for node in cluster.nodes["brokers"]:
        node.kill()
    began = time.monotonic()
    for broker in range(cluster.brokers):
        cluster.restart(broker + 1)
    await_ready(cluster)
    print(f"ready {time.monotonic() - began:.1f} s after kill -9 of all", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--partitions", type=int, default=100_000)
    parser.add_argument("--replicas", type=int, default=1)
    parser.add_argument("--brokers", type=int, default=BROKERS)
    parser.add_argument("--ottla", type=Path, default=ROOT / "target/release/ottla")
    parser.add_argument("--load", type=Path, default=ROOT / "target/release/load")
    parser.add_argument("--base-port", type=int, default=15092)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="ottla-partitions-") as folder:
        cluster = Ottla(folder, arguments.base_port, {}, arguments.ottla, arguments.brokers)
        try:
            cluster.start()
            await_ready(cluster)
            create(cluster, arguments)
            idle(cluster)
            restart(cluster)
        finally:
            cluster.kill()


if __name__ == "__main__":
    main()
