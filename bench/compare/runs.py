"""What every comparison needs around its measurements: a log, saved results, a work directory and a clean end."""

import argparse
import json
import math
import mmap
import os
import signal
import socket
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from types import FrameType
from typing import Any

from .client import Failed
from .clusters import Cluster
from .measure import machine

ROOT = Path(__file__).resolve().parent.parent.parent
# bench/cubic.sh sets this for a first pass, in which a benchmark only downloads and builds.
PREPARE_ONLY = bool(os.environ.get("BENCH_PREPARE_ONLY"))

# A JSON object, as a load generator prints it or results.json stores it.
Figures = dict[str, Any]


class Log:
    """Reports progress on standard error and in a file."""

    def __init__(self, path: Path) -> None:
        self.path, self.began = path, time.monotonic()

    def __call__(self, text: str) -> None:
        minutes, seconds = divmod(int(time.monotonic() - self.began), 60)
        line = f"[{minutes:02}:{seconds:02}] {text}"
        print(line, file=sys.stderr, flush=True)
        with self.path.open("a") as file:
            print(line, file=file)


class Results:
    """The file is replaced after each measurement, so an interrupted run keeps what it has measured."""

    def __init__(self, path: Path, head: Figures) -> None:
        self.path = path
        started = datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC")
        self.values: Figures = {"started": started, "machine": machine(), **head, "measurements": []}

    def keep(self, side: str, number: int, figures: Figures) -> None:
        self.values["measurements"].append({"side": side, "round": number, **figures})
        temporary = self.path.with_suffix(".tmp")
        temporary.write_text(json.dumps(self.values, indent=1) + "\n")
        temporary.rename(self.path)


def failures(results: Figures) -> list[Figures]:
    return [one for one in results["measurements"] if "failure" in one]


class Interrupted(BaseException):
    """A signal ended the run. It is not an `Exception`, so that no measurement records it as its failure."""

    def __init__(self, number: int) -> None:
        self.exit_code = 128 + number


def raise_on_signals() -> None:
    def interrupt(number: int, _frame: FrameType | None) -> None:
        raise Interrupted(number)

    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, interrupt)


@contextmanager
def work_directory() -> Iterator[Path]:
    # /tmp is often in memory, where a sync costs nothing.
    with tempfile.TemporaryDirectory(prefix="ottla-bench-", dir=os.environ.get("TMPDIR") or "/var/tmp") as work:
        yield Path(work).resolve()


def touch_memory(size: float) -> None:
    """A virtual machine's host backs a page on its first use. The first side to fill the page cache must not pay for that."""
    size = min(int(size), os.sysconf("SC_AVPHYS_PAGES") * mmap.PAGESIZE // 2)
    mmap.mmap(-1, max(size, mmap.PAGESIZE), flags=mmap.MAP_PRIVATE | mmap.MAP_POPULATE).close()


def refuse_used_ports(cluster: Cluster) -> None:
    for port in cluster.ports():
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError as error:
                raise Failed(f"port {port}: {error.strerror}; --base-port moves all of them") from error


def positive_number(text: str) -> float:
    value = float(text)
    if not 0 < value < math.inf:
        raise argparse.ArgumentTypeError(f"{text} is not a positive number")
    return value
