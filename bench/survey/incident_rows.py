"""The rows of `ottla find` and `ottla topics copy`. Their CPU time is that of the commands and the nodes together."""

import contextlib
import re
import resource
import subprocess
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

from ..compare.client import Failed
from . import orders
from .command_rows import kcat
from .rows import Measure, row
from .target import RECORD_BYTES, TIMEOUT_SECONDS, Sample, Target

MEGABYTES = (100, 1000)
SAMPLE_SECONDS = 0.02


def memory_kib(pid: int, field: str) -> int:
    with contextlib.suppress(OSError):
        if found := re.search(rf"^{field}:\s+(\d+)", Path(f"/proc/{pid}/status").read_text(), re.MULTILINE):
            return int(found[1])
    return 0


def pipeline(target: Target, *commands: list[Any]) -> Sample:
    """Runs commands with pipes between them. The note has their peak memory, and by how much the nodes' own memory has grown."""
    nodes, peaks = target.pids(), dict[int, int]()
    of_nodes = [sum(memory_kib(pid, "RssAnon") for pid in nodes)]

    def work() -> float:
        with contextlib.ExitStack() as stack:
            processes: list[subprocess.Popen[bytes]] = []
            for command in commands:
                source = processes[-1].stdout if processes else subprocess.DEVNULL
                sink = subprocess.DEVNULL if command is commands[-1] else subprocess.PIPE
                processes.append(stack.enter_context(subprocess.Popen([str(word) for word in command], stdin=source, stdout=sink)))
                stack.callback(processes[-1].kill)
            deadline = time.monotonic() + TIMEOUT_SECONDS
            while processes[-1].poll() is None and time.monotonic() < deadline:
                peaks.update({each.pid: max(peaks.get(each.pid, 0), memory_kib(each.pid, "VmHWM")) for each in processes})
                of_nodes.append(sum(memory_kib(pid, "RssAnon") for pid in nodes))
                time.sleep(SAMPLE_SECONDS)
            if processes[-1].poll() != 0 or any(each.wait() for each in processes):
                raise Failed(f"{commands} failed or took too long")
        return 1

    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    sample = target.timed(work)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    cpu = sample.cpu + after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    return replace(sample, cpu=cpu, note=f"{sum(peaks.values()) >> 10} MiB, nodes +{(max(of_nodes) - of_nodes[0]) >> 10} MiB")


def stored(target: Target, megabytes: int) -> str:
    return orders.stored(target, target.scaled(megabytes * 1_000_000 // RECORD_BYTES), "json")


@row("find-field", "`ottla find` with a filter on a JSON field", MEGABYTES, "MB")
def find_field(target: Target, megabytes: int) -> Measure:
    topic = stored(target, megabytes)
    own, peer = target.ottla("find", topic, "json.total > 999"), [kcat(target, topic, "-C", "-e"), ["jq", "-c", "select(.total > 999)"]]
    return lambda: pipeline(target, own).beside("kcat into jq", pipeline(target, *peer))


@row("find-count", "`ottla find --count-by` a JSON field", MEGABYTES, "MB")
def find_count(target: Target, megabytes: int) -> Measure:
    topic = stored(target, megabytes)
    own = target.ottla("find", topic, "--count-by", "json.customer")
    peer = target.ottla("consume", topic, "--until", "end", "--filter", "json.total > 999")
    return lambda: pipeline(target, own).beside("consume --filter", pipeline(target, peer))


@row("topics-copy", "`ottla topics copy`", MEGABYTES, "MB")
def topics_copy(target: Target, megabytes: int) -> Measure:
    """The peer compresses as the copy does, but keeps no timestamps, headers or partitions."""
    topic = stored(target, megabytes)

    def measure() -> Sample:
        own = target.ottla("topics", "copy", topic, target.topic(orders.PARTITIONS))
        peer = [kcat(target, topic, "-C", "-e"), kcat(target, target.topic(orders.PARTITIONS), "-P", "-z", "lz4")]
        return pipeline(target, own).beside("kcat into kcat", pipeline(target, *peer))

    return measure
