"""Runs three brokers that believe they are large, with long syncs and round trips. Their volume is ext4 in memory."""

import argparse
import os
import re
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from ..compare.client import Failed
from ..compare.clusters import BROKERS, Cluster, Ottla
from ..compare.keyed import programs, runner
from ..compare.keyed.options import positive
from ..compare.markdown import table
from ..compare.processes import Ended, Node
from ..compare.runs import (
    PREPARE_ONLY,
    ROOT,
    Interrupted,
    positive_number,
    raise_on_signals,
    touch_memory,
)
from ..compare.usage import CpuSample, task_usage
from . import disks
from .client import LightClient, RunningLoad
from .rows import Load

DIRECTORIES = 2
# The image is sparse. Its size must not limit the journals.
VOLUME_BYTES = 128 << 30
# The brokers keep up if they acknowledge this part of the offered rate.
KEEPS_UP = 0.95
BUSY_MACHINE = 0.85
COUNTERS = {"groups": "journal_commits", "flushes": "flushes", "full": "journal_full"}


@contextmanager
def large_cluster(options: argparse.Namespace, ottla: Path, libraries: list[Path], slow_link: Path) -> Iterator[Cluster]:
    with ExitStack() as cleanup:
        work = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="ottla-bench-", dir="/dev/shm")))
        # Plain tmpfs would mislead, because it has neither cached reads without blocking nor write-back.
        volume = cleanup.enter_context(disks.loop_volume(work / "volume", VOLUME_BYTES))
        cluster = Ottla(work, options.base_port, {"ottla.balance.enable": "false"}, ottla, controllers=1)
        cluster.environment = {
            "LD_PRELOAD": " ".join(map(str, libraries)),
            "SYNC_DELAY_US": str(round(options.sync_ms * 1000)),
            "PRETENDED_CORES": str(options.cores),
        }
        for index in range(BROKERS):
            # The cluster has no TLS listener, so the proxies can have those ports.
            name, proxy = f"broker-{index + 1}", cluster.tls_port + index
            cluster.node_properties[name] = {
                "log.dirs": ",".join(str(volume / f"{name}-{number}") for number in range(DIRECTORIES)),
                "advertised.listeners": f"PLAINTEXT://127.0.0.1:{options.base_port + index},INTERNAL://127.0.0.1:{proxy}",
            }
            command = [slow_link, round(options.round_trip_ms * 500), proxy, cluster.internal_port + index]
            cluster.nodes.setdefault("links", []).append(Node(f"link-{index + 1}", command, work / "links.log"))
        cleanup.callback(cluster.kill)
        runner.start(cluster)
        if str(libraries[0]) not in Path(f"/proc/{cluster.broker(1).pid}/maps").read_text():
            raise Failed("the broker did not load the libraries that imitate the machine; use a dynamically linked binary")
        yield cluster


def cpu_by_thread(cluster: Cluster) -> Counter[tuple[str, Path]]:
    """Returns the CPU milliseconds of the brokers' live threads, by their pool and their directory in /proc."""
    used: Counter[tuple[str, Path]] = Counter()
    for broker in cluster.nodes["brokers"]:
        for task in Path(f"/proc/{broker.pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):
                name, seconds = task_usage(task)
                # Linux truncates a name to 15 bytes, so the words after the first are unreliable.
                used["-".join(name.split("-")[:2]), task] = round(seconds * 1000)
    return used


def flush_counts(cluster: Cluster) -> Counter[str]:
    counts: Counter[str] = Counter()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for index in range(BROKERS):
        with opener.open(f"http://127.0.0.1:{cluster.base_port + index}/metrics", timeout=30) as response:
            page = response.read().decode()
        for key, name in COUNTERS.items():
            counts[key] += sum(map(int, re.findall(rf"^ottla_log_{name}_total\S* (\d+)", page, re.MULTILINE)))
    return counts


def measure(cluster: Cluster, load: RunningLoad, options: argparse.Namespace) -> bool:
    """Prints the figures, and returns whether the brokers kept up."""
    time.sleep(options.warm_up_seconds)
    groups = {"brokers": [broker.pid for broker in cluster.nodes["brokers"]]}
    counts, cpu, first, before = flush_counts(cluster), cpu_by_thread(cluster), CpuSample.take(groups), load.totals()
    time.sleep(options.seconds)
    after, last, cpu = load.totals(), CpuSample.take(groups), cpu_by_thread(cluster) - cpu
    counts = flush_counts(cluster) - counts
    megabytes = (after["acked"] - before["acked"]) / 1e6
    if not megabytes:
        raise Failed("nothing was acknowledged")
    rate = megabytes / (after["seconds"] - before["seconds"])
    print(f"Each broker stored {rate:.0f} of {options.rate:g} MB/s, with a p50 of {after['p50_ms']:.0f} ms and a p99 of {after['p99_ms']:.0f} ms.")
    print(f"The consumer read {(after['read'] - before['read']) / 1e6 / megabytes:.0%} of that.")
    busy = (last.busy + last.stolen - first.busy - first.stolen) / (last.at - first.at) / (os.cpu_count() or 1)
    print(f"The real cores were {busy:.0%} busy." + (" They may have limited the rate." if busy > BUSY_MACHINE else ""))
    print(f"There were {counts['groups']} group commits and {counts['flushes'] - counts['groups']} direct flushes.")
    print(f"{counts['full']} flush requests found the journal full or still growing.\n")
    lines = []
    for pool in sorted({pool for pool, _ in cpu}):
        costs = [milliseconds / megabytes for (name, _), milliseconds in cpu.items() if name == pool]
        if sum(costs) / BROKERS >= 0.01:
            lines.append([pool, f"{len(costs) / BROKERS:.0f}", f"{sum(costs) / BROKERS:.2f}", f"{max(costs):.2f}", f"{1000 / max(costs):,.0f}"])
    total = last.groups["brokers"] - first.groups["brokers"]
    lines.append(["All, with those that have ended", "", f"{total * 1000 / megabytes / BROKERS:.2f}", "", ""])
    print(table(["Threads", "Active per broker", "CPU s per stored GB", "The busiest one", "It saturates at, MB/s per broker"], lines))
    return bool(rate >= KEEPS_UP * options.rate)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench/large-broker.sh", description=__doc__)
    add = parser.add_argument
    add("--rate", type=positive_number, default=100, help="the offered MB/s, which every broker stores (100)")
    add("--sync-ms", type=positive_number, default=20, help="added to each sync (20)")
    add("--round-trip-ms", type=positive_number, default=20, help="between the brokers (20)")
    add("--cores", type=positive, default=16, help="the cores that each node believes it has (16)")
    add("--partitions", type=positive, default=1000, help="each has a replica on every broker (1000)")
    add("--producers", type=positive, default=10, help="each has five requests of 16 batches in flight to every broker (10)")
    add("--warm-up-seconds", type=positive_number, default=8, help="before the measurement (8)")
    add("--seconds", type=positive_number, default=20, help="the length of the measurement; all records stay in memory (20)")
    add("--base-port", type=positive, default=15092, help="the first of 40 ports (15092)")
    return parser.parse_args()


def main() -> int:
    options = parse()
    raise_on_signals()
    try:
        ottla, client = programs.ottla(), LightClient(programs.light_load(), options.base_port)
        libraries = [programs.slow_sync(), programs.compile_c("many-cores.so", [ROOT / "bench/many-cores.c"], "-shared", "-fPIC")]
        slow_link = programs.compile_c("slow-link", [ROOT / "bench/slow-link.c"], "-pthread")
        if PREPARE_ONLY:
            return 0
        with large_cluster(options, ottla, libraries, slow_link) as cluster:
            runner.await_condition(cluster, "become ready", lambda: client.is_ready(BROKERS))
            touch_memory(options.rate * 1e6 * BROKERS * (options.warm_up_seconds + options.seconds))
            load = Load(partitions=options.partitions, producers=options.producers, batches=16, rate=options.rate)
            with client.running("large", BROKERS, load) as running:
                return 0 if measure(cluster, running, options) else 1
    except Interrupted as interrupted:
        return interrupted.exit_code
    except (Ended, Failed, OSError, RuntimeError, subprocess.SubprocessError) as error:
        print(f"bench/large-broker.sh: {error}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
