"""Counts the context switches, allocations and system calls of running processes."""

import mmap
import os
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path

from ..client import Failed
from ..clusters import run
from ..processes import end_with_parent

SYSTEM_CALL_EVENT = "raw_syscalls:sys_enter"
ALLOCATOR_FUNCTIONS = ("malloc", "calloc", "realloc", "posix_memalign", "aligned_alloc")
TIMEOUT_SECONDS = 120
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


def perf_succeeds(*arguments: str | Path) -> bool:
    try:
        return subprocess.run(["perf", *arguments], capture_output=True, check=False).returncode == 0
    except FileNotFoundError:
        return False


@cache
def can_trace() -> bool:
    return perf_succeeds("stat", "-e", SYSTEM_CALL_EVENT, "true")


@cache
def allocator_offsets(file: Path) -> dict[str, int]:
    """Returns each function's position in the file. perf's own look-up by name misses some of glibc's aliases."""
    listing = run(["readelf", "--wide", "--sections", "--symbols", file], TIMEOUT_SECONDS)
    text_address, text_offset = (int(field, 16) for field in re.findall(r" \.text +PROGBITS +(\w+) (\w+)", listing)[0])
    functions = re.findall(rf"^ *\d+: (\w+) .* \d+ ({'|'.join(ALLOCATOR_FUNCTIONS)})(?:@.*)?$", listing, re.MULTILINE)
    return {name: int(address, 16) - text_address + text_offset for address, name in functions}


@contextmanager
def allocator_probes(pid: int) -> Iterator[list[str]]:
    """Yields an event for each entry of the process's glibc allocator. A stripped static binary or another allocator has none."""
    program = Path(f"/proc/{pid}/exe").resolve()
    libc = re.search(r"/.*/libc\.so.*", Path(f"/proc/{pid}/maps").read_text())
    group = f"ottla_bench_{os.getpid()}"
    file = Path(libc[0]) if libc else program
    offsets = {} if has_own_allocator(program) else allocator_offsets(file)
    try:
        for name, offset in offsets.items():
            run(["perf", "probe", "--exec", file, "--add", f"{group}:{name}={offset:#x}"], TIMEOUT_SECONDS)
        yield [f"{group}:{name}" for name in offsets]
    finally:
        perf_succeeds("probe", "--del", f"{group}:*")


class EventCounter:
    """A `perf stat` that attaches at once, and counts only between the commands "enable" and "disable"."""

    def __init__(self, pids: list[int], events: list[str]) -> None:
        self.events = events
        self.process = subprocess.Popen(
            ["perf", "stat", "-x,", "-e", ",".join(events), "--delay=-1", "--control=fd:0,1", "-p", ",".join(map(str, pids))],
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

    def totals(self) -> dict[str, int]:
        self.process.send_signal(signal.SIGINT)
        output = self.process.communicate(timeout=TIMEOUT_SECONDS)[1].decode()
        totals = {event: int(count) for count, event in re.findall(r"^(\d+),,([^,]+),", output, re.MULTILINE)}
        if totals.keys() != set(self.events):
            raise Failed(f"perf did not count every event: {output.strip()}")
        return totals

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
