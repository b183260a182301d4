"""What the kernel knows about a process's memory and reads. None of it depends on the broker's own metrics."""

import ctypes
import mmap
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

MIB = 1 << 20


def counter(pid: int, file: str, name: str) -> int:
    """A line of a file in /proc/PID. A process that has ended has no memory counters, which gives 0."""
    found = re.search(rf"^{name}:\s+(\d+)", Path(f"/proc/{pid}/{file}").read_text(), re.MULTILINE)
    return int(found[1]) if found else 0


def anonymous_mib(pid: int) -> float:
    return counter(pid, "status", "RssAnon") / 1024


def evict(folder: Path) -> None:
    """Removes the folder's files from the page cache. The kernel would keep dirty pages."""
    os.sync()
    for path in filter(Path.is_file, folder.rglob("*")):
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def cached_bytes(path: Path) -> int:
    """How much of the file is in the page cache."""
    if not path.stat().st_size:
        return 0
    with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY) as mapped:
        pages = ctypes.create_string_buffer(-(-len(mapped) // mmap.PAGESIZE))
        address = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(mapped)))
        if ctypes.CDLL(None, use_errno=True).mincore(address, ctypes.c_size_t(len(mapped)), pages):
            raise OSError(ctypes.get_errno(), "mincore failed", str(path))
        return pages.raw.count(1) * mmap.PAGESIZE


def _touched_bytes(pid: int, files: Sequence[Path]) -> int:
    names, total, is_wanted = tuple(map(str, files)), 0, False
    for line in Path(f"/proc/{pid}/smaps").read_text().splitlines():
        if not line[0].isupper():
            is_wanted = line.endswith(names)
        elif is_wanted and line.startswith("Referenced:"):
            total += int(line.split()[1]) * 1024
    return total


def bytes_read(pid: int, files: Sequence[Path], actions: Iterable[Callable[[], object]]) -> list[int]:
    """For each action, the bytes that the process's read calls got from the files, plus the mapped pages it touched."""
    assert files, "strace would count the reads of all files"
    with tempfile.NamedTemporaryFile("r") as trace:
        command = ["strace", "-f", "-ttt", "-s0", "-e", "trace=read,readv,pread64,preadv,preadv2", "-o", trace.name]
        command += [f"--attach={pid}", *(f"--trace-path={file}" for file in files)]
        periods = []
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as strace:
            try:
                assert strace.stderr
                if "attached" not in (line := strace.stderr.readline()):
                    raise ChildProcessError(line)
                for action in actions:
                    Path(f"/proc/{pid}/clear_refs").write_text("3")
                    began = time.time()
                    action()
                    periods.append((began, time.time(), _touched_bytes(pid, files)))
            finally:
                strace.terminate()
                strace.communicate()
        reads = re.findall(r"^\d+ +([\d.]+) .* = (\d+)$", trace.read(), re.MULTILINE)
    return [mapped + sum(int(n) for at, n in reads if began <= float(at) <= end) for began, end, mapped in periods]
