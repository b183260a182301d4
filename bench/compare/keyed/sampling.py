"""Samples where running processes spend their CPU time, with perf."""

import re
from collections import Counter
from pathlib import Path

from ..clusters import run

# Not a multiple of any timer's rate.
SAMPLES_PER_SECOND = 1999
TIMEOUT_SECONDS = 300
FRAME = re.compile(r"^\s+([0-9a-f]+) (.*) \((.*)\)$", re.MULTILINE)
KERNEL_ENTRY = re.compile(r"do_syscall_64|invoke_syscall|asm_(exc_|sysvec_|common_interrupt)|do_mem_abort|el[01]_interrupt")
# Enough to tell a write to a socket from one to a file.
ENTRY_FRAMES = 7
# perf leaves Rust's escapes in a symbol to which LLVM has added a suffix.
ESCAPES = {"$LT$": "<", "$GT$": ">", "$u20$": " ", "$u7b$": "{", "$u7d$": "}", "$C$": ",", "$RF$": "&", "..": "::"}


def record(file: Path, seconds: float) -> None:
    """Uses a timer for each core. A timer for each thread would make every context switch more expensive."""
    command = ["perf", "record", "-a", "-g", "-e", "cpu-clock", "-c", 10**9 // SAMPLES_PER_SECOND, "--no-buildid", "--no-bpf-event"]
    run([*command, "-o", file, "sleep", seconds], seconds + TIMEOUT_SECONDS)


def location(frames: list[tuple[str, str, str]]) -> str:
    """Names a sample by its leaf symbol, or in the kernel by the first frames of the innermost system call, fault or interrupt."""
    if kernel := [symbol for _, symbol, file in frames if file.startswith("[kernel")]:
        entry = next((depth for depth, symbol in enumerate(kernel) if KERNEL_ENTRY.match(symbol)), len(kernel) - 1)
        return "kernel " + ";".join(kernel[entry::-1][:ENTRY_FRAMES])
    _, symbol, file = frames[0]
    for escape, text in ESCAPES.items():
        symbol = symbol.replace(escape, text)
    return Path(file).name if symbol == "[unknown]" else re.sub(r"::h[0-9a-f]{16}.*|\.llvm\..*", "", symbol)


def read(file: Path, pids: list[int]) -> dict[str, int]:
    """Returns the number of these processes' samples at each location."""
    command = ["perf", "script", "-i", file, "--no-inline", "-F", "pid,ip,sym,dso", "--pid", ",".join(map(str, pids))]
    stacks = map(FRAME.findall, run(command, TIMEOUT_SECONDS).split("\n\n"))
    return dict(Counter(location(frames) for frames in stacks if frames).most_common())
