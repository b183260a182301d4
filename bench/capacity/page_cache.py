"""Reads the page cache's counters, and evicts the benchmark's own files."""

import os
from collections.abc import Iterable
from pathlib import Path


def memory_bytes(*names: str) -> int:
    """Returns the sum of these lines of /proc/meminfo."""
    lines = (line.split() for line in Path("/proc/meminfo").read_text().splitlines())
    return sum(int(words[1]) * 1024 for words in lines if words[0].rstrip(":") in names)


def evict(paths: Iterable[Path]) -> None:
    for path in paths:
        with path.open("rb") as file:
            os.fdatasync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
