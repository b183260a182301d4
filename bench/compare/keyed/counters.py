"""Counts the context switches, allocations and system calls of running processes."""

import mmap
import signal
import subprocess
import sys
from contextlib import suppress
from functools import cache
from pathlib import Path

from ..client import Failed
from ..processes import end_with_parent

SYSTEM_CALL_EVENT = "raw_syscalls:sys_enter"
# Parts of other allocators' messages, which remain in a stripped binary.
OTHER_ALLOCATORS = (b"mimalloc: ", b"<jemalloc>", b"tcmalloc: ")
# Even the floor allocates for each batch. A lower count comes from libc itself, beside an allocator that is not listed above.
MIN_ALLOCATIONS_PER_RECORD = 0.005


def status_sum(task: Path, field: str) -> int:
    return sum(int(line.split()[1]) for line in (task / "status").read_text().splitlines() if f"{field}:" in line)


def resident_mib(pids: list[int]) -> float:
    return sum(status_sum(Path(f"/proc/{pid}"), "VmRSS") for pid in pids) / 1024


def context_switches(pids: list[int]) -> dict[Path, int]:
    """Returns each thread's total. A sum would fall when a thread exits."""
    totals = {}
    for pid in pids:
        for task in Path(f"/proc/{pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):
                totals[task] = status_sum(task, "ctxt_switches")
    return totals


@cache
def has_own_allocator(binary: Path) -> bool:
    with binary.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as contents:
        return any(contents.find(marker) >= 0 for marker in OTHER_ALLOCATORS)


def allocations(folder: Path, pids: list[int]) -> int:
    """Reads the files of bench/count-allocations.c. A process that has not loaded the library has none."""
    files = (folder / str(pid) for pid in pids)
    return sum(int.from_bytes(file.read_bytes(), sys.byteorder) for file in files if file.exists())


@cache
def can_count_system_calls() -> bool:
    try:
        return subprocess.run(["perf", "stat", "-e", SYSTEM_CALL_EVENT, "true"], capture_output=True, check=False).returncode == 0
    except FileNotFoundError:
        return False


class SystemCalls:
    """A `perf stat` that attaches at once, and counts only between the commands "enable" and "disable"."""

    def __init__(self, pids: list[int]) -> None:
        self.process = subprocess.Popen(
            ["perf", "stat", "-x,", "-e", SYSTEM_CALL_EVENT, "--delay=-1", "--control=fd:0,1", "-p", ",".join(map(str, pids))],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            bufsize=0,
            preexec_fn=end_with_parent,  # noqa: PLW1509 (this program has one thread)
        )

    def send(self, command: str) -> None:
        assert self.process.stdin and self.process.stdout
        with suppress(BrokenPipeError):
            self.process.stdin.write(f"{command}\n".encode())
        if b"ack" not in self.process.stdout.readline():
            raise Failed(f"perf exited: {self.process.communicate()[1].decode().strip()}")

    def total(self) -> int:
        self.process.send_signal(signal.SIGINT)
        output = self.process.communicate(timeout=30)[1].decode()
        for line in output.splitlines():
            if SYSTEM_CALL_EVENT in line and (count := line.split(",")[0]).isdecimal():
                return int(count)
        raise Failed(f"perf reported no count: {output.strip()}")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
