"""One measurement of one row on a running cluster."""

import mmap
import os
import shutil
import signal
import time
from dataclasses import replace
from pathlib import Path

from ..compare.client import Failed
from ..compare.keyed.runner import await_condition, signal_nodes
from ..compare.runs import Figures
from ..compare.usage import CpuSample
from . import disks, page_cache
from .client import RunningLoad
from .deployment import Deployment
from .rows import LARGE, Row

# Queues, socket buffers and the journal grow during this time, before the window opens.
RAMP_SECONDS = 3
# On a limited volume, the broker also adapts its way of syncing to the load.
VOLUME_RAMP_SECONDS = 23
BACKLOG_BYTES = 1.5e9
MIN_FREE_BYTES = 2e9


class Sample:
    def __init__(self, deployment: Deployment, load: RunningLoad) -> None:
        pids = [node.pid for node in deployment.cluster.all_nodes()]
        self.cpu = CpuSample.take({"brokers": pids, "client": [load.process.pid]})
        self.disks = {f"{name}_{key}": value for name, path in deployment.volumes.items() for key, value in disks.counters(path).items()}
        self.unwritten_mb = page_cache.memory_bytes("Dirty", "Writeback") / 1e6
        self.resident_mib = [int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * mmap.PAGESIZE / 2**20 for pid in pids]
        self.totals = load.totals()

    def since(self, earlier: Sample, row: Row) -> Figures:
        seconds, acked, read = (self.totals[key] - earlier.totals[key] for key in ("seconds", "acked", "read"))
        if not acked:
            raise Failed("no record was acknowledged in the window")
        cpu, jit_share = self.cpu.since(earlier.cpu), self.cpu.jit_share(earlier.cpu)
        cpu["brokers"] *= 1 - jit_share
        disk = {key: value - earlier.disks[key] for key, value in self.disks.items()}
        deferred_mb = self.unwritten_mb - earlier.unwritten_mb
        # A write that the page cache defers beyond the window counts too.
        written_mb = disk.get("disk_mb", 0) + disk.get("journal_mb", 0) + deferred_mb
        return {
            "mb_per_s": acked / 1e6 / seconds,
            "read_mb_per_s": read / 1e6 / seconds / row.load.consumers,
            "cpu_s_per_gb": cpu["brokers"] / acked * 1e9,
            "p50_ms": self.totals["p50_ms"],
            "p99_ms": self.totals["p99_ms"],
            "resident_mib": sum(self.resident_mib) / row.setup.brokers,
            "deferred_mb_per_s": deferred_mb / seconds,
            **({"disk_bytes_per_byte": written_mb * 1e6 / acked / row.setup.brokers} if disk else {}),
            "jit_share": jit_share,
            **{f"{key}_per_s": value / seconds for key, value in disk.items()},
            **{f"{key}_cores": value / seconds for key, value in cpu.items()},
        }


def keep_running(load: RunningLoad, seconds: float, folder: Path) -> None:
    deadline = time.monotonic() + seconds
    while (left := deadline - time.monotonic()) > 0:
        load.check()
        if shutil.disk_usage(folder).free < MIN_FREE_BYTES:
            raise Failed(f"{folder} is almost full; lower --seconds, or set TMPDIR to a larger disk")
        time.sleep(min(left, 1))


def write_backlog(deployment: Deployment) -> str:
    """Returns its topic. One replica is enough, because only the leaders are read."""
    topic = deployment.new_topic_name()
    with deployment.client.running(topic, 1, replace(LARGE, consumers=0)) as load:
        await_condition(deployment.cluster, "write the backlog", lambda: load.totals()["acked"] >= BACKLOG_BYTES)
    return topic


def drain_repeatedly(deployment: Deployment, topic: str, seconds: float) -> float:
    """Returns the MB/s of reading the topic from the disk."""
    passes: list[Figures] = []
    deadline = time.monotonic() + seconds
    while not passes or time.monotonic() < deadline:
        page_cache.evict(deployment.cluster.folder.glob(f"data/*/{topic}-*/*.log"))
        passes.append(deployment.client.drain(topic))
    return float(sum(one["read"] for one in passes) / 1e6 / sum(one["seconds"] for one in passes))


def delete(deployment: Deployment, topic: str) -> None:
    deployment.client.delete(topic)
    await_condition(deployment.cluster, f"delete {topic}", lambda: not deployment.cluster.stores(topic))


def measure(deployment: Deployment, row: Row, seconds: float) -> Figures:
    """Leaves the cluster paused and without topics, unless it fails."""
    cluster, topic, figures = deployment.cluster, deployment.new_topic_name(), {}
    signal_nodes(cluster, signal.SIGCONT)
    if row.has_backlog:
        backlog = write_backlog(deployment)
    os.sync()
    with deployment.client.running(topic, cluster.brokers, row.load) as load:
        keep_running(load, min(seconds, VOLUME_RAMP_SECONDS if row.setup.volumes else RAMP_SECONDS), cluster.folder)
        before = Sample(deployment, load)
        if row.has_backlog:
            figures["drain_mb_per_s"] = drain_repeatedly(deployment, backlog, seconds)
        else:
            keep_running(load, seconds, cluster.folder)
        figures |= Sample(deployment, load).since(before, row)
    if row.has_backlog:
        delete(deployment, backlog)
    delete(deployment, topic)
    signal_nodes(cluster, signal.SIGSTOP)
    if figures.get("journal_mb_per_s") == 0:
        raise Failed("nothing was written to the journal's volume; this binary may lack ottla.journal.dir")
    return {key: round(value, 3) for key, value in figures.items()}
