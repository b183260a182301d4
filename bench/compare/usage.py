"""The kernel's counters for CPU time and disk writes."""

import os
import time
from dataclasses import dataclass
from pathlib import Path

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
SECTOR_BYTES = 512
# HotSpot's names for its JIT compiler threads, which the kernel truncates to 15 characters.
COMPILER_THREADS = ("C1 CompilerThre", "C2 CompilerThre")


def disk_written_bytes(folder: Path) -> int | None:
    """Returns the total of the block device that holds `folder`. There is none for tmpfs, overlayfs or Btrfs."""
    device = folder.stat().st_dev
    statistics = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    return int(statistics.read_text().split()[6]) * SECTOR_BYTES if statistics.exists() else None


def task_usage(task: Path) -> tuple[str, float]:
    """Returns the name and the CPU seconds of the process or thread with this /proc directory."""
    head, tail = (task / "stat").read_text().rsplit(")", 1)
    user, system = tail.split()[11:13]
    return head.split("(", 1)[1], (int(user) + int(system)) / TICKS_PER_SECOND


def cpu_seconds(pids: list[int]) -> float:
    return sum(task_usage(Path(f"/proc/{pid}"))[1] for pid in pids)


def jit_seconds(pids: list[int]) -> float:
    """Returns the CPU seconds of the processes' live JIT compiler threads."""
    total = 0.0
    for pid in pids:
        for task in Path(f"/proc/{pid}/task").iterdir():
            try:
                name, seconds = task_usage(task)
            except (FileNotFoundError, ProcessLookupError):
                # The thread exited after the directory was listed.
                continue
            if name in COMPILER_THREADS:
                total += seconds
    return total


@dataclass(frozen=True)
class CpuSample:
    """The CPU seconds that process groups and the whole machine have used so far."""

    at: float
    groups: dict[str, float]
    broker_jit: float
    busy: float
    stolen: float

    @staticmethod
    def take(groups: dict[str, list[int]]) -> CpuSample:
        """`groups` must include "brokers"."""
        user, nice, system, _idle, _iowait, irq, softirq, stolen = map(int, Path("/proc/stat").read_text().split()[1:9])
        return CpuSample(
            at=time.monotonic(),
            groups={name: cpu_seconds(pids) for name, pids in groups.items()},
            broker_jit=jit_seconds(groups["brokers"]),
            busy=(user + nice + system + irq + softirq) / TICKS_PER_SECOND,
            stolen=stolen / TICKS_PER_SECOND,
        )

    def since(self, earlier: CpuSample) -> dict[str, float]:
        """Returns the CPU seconds used since `earlier`, in the format of bench/load's `cpu_seconds`."""
        used = {name: seconds - earlier.groups[name] for name, seconds in self.groups.items()}
        others = max(0.0, self.busy - earlier.busy - sum(used.values()))
        return used | {"others": others, "stolen": self.stolen - earlier.stolen}

    def jit_share(self, earlier: CpuSample) -> float:
        """Returns the share of the brokers' CPU time since `earlier` that went into JIT compilation."""
        brokers = self.since(earlier)["brokers"]
        # A JVM may stop an idle compiler thread, whose time then leaves the total.
        return max(0.0, self.broker_jit - earlier.broker_jit) / brokers if brokers else 0.0
