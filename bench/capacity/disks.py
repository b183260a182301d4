"""The shared disk's counters and speed, and volumes with the limits of a cloud's."""

import mmap
import os
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from ..compare.client import Failed
from ..compare.clusters import BROKERS, run
from ..compare.usage import SECTOR_BYTES

CGROUPS = Path("/sys/fs/cgroup")
TIMEOUT_SECONDS = 120
PROBE_SECONDS = 3
PROBE_WRITE_BYTES = 4 << 20


def block_device(folder: Path) -> Path:
    """The returned path does not exist for overlayfs, Btrfs or ZFS."""
    number = folder.stat().st_dev
    return Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()


def counters(folder: Path) -> dict[str, float]:
    """Returns the totals of the device that holds `folder`, if there is one."""
    if not block_device(folder).exists():
        return {}
    fields = [int(field) for field in (block_device(folder) / "stat").read_text().split()]
    return {"read_mb": fields[2] * SECTOR_BYTES / 1e6, "requests": fields[4], "mb": fields[6] * SECTOR_BYTES / 1e6}


def write_speed(folder: Path) -> float:
    """Returns the MB/s of large, direct and synced appends, with one writer for each broker."""

    def append(path: Path) -> int:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_DIRECT | os.O_DSYNC, 0o600)
        with open(descriptor, "wb", buffering=0) as file:
            while time.monotonic() - began < PROBE_SECONDS:
                file.write(block)
            return file.tell()

    paths = [folder / f"probe-{number}" for number in range(BROKERS)]
    # Direct I/O needs an aligned buffer.
    with mmap.mmap(-1, PROBE_WRITE_BYTES) as block, ThreadPoolExecutor(len(paths)) as pool:
        block.write(os.urandom(PROBE_WRITE_BYTES))
        began = time.monotonic()
        speed = sum(pool.map(append, paths)) / 1e6 / (time.monotonic() - began)
    for path in paths:
        path.unlink()
    return speed


@contextmanager
def loop_volume(folder: Path, size: int) -> Iterator[Path]:
    """Mounts a new ext4 file system at `folder`. Its writes and syncs go directly to a sparse file beside that."""
    image = folder.with_suffix(".img")
    folder.mkdir()
    image.touch()
    os.truncate(image, size)
    run(["mkfs.ext4", "-q", "-b", 4096, "-T", "largefile", "-E", "lazy_itable_init=0", image], TIMEOUT_SECONDS)
    device = run(["losetup", "--find", "--show", "--direct-io=on", image], TIMEOUT_SECONDS).strip()
    try:
        run(["mount", device, folder], TIMEOUT_SECONDS)
    finally:
        # The kernel keeps both until the file system is unmounted.
        run(["losetup", "--detach", device], TIMEOUT_SECONDS)
        image.unlink()
    try:
        yield folder
    finally:
        run(["umount", folder], TIMEOUT_SECONDS)


@contextmanager
def write_limits(pid: int, folders: list[Path], mb_per_s: int, requests_per_s: int) -> Iterator[None]:
    """Limits a process's writes to the device of each folder, in a new cgroup. The process must end inside the context."""
    is_version_1 = (CGROUPS / "blkio").exists()
    group = (CGROUPS / "blkio" if is_version_1 else CGROUPS) / f"ottla-bench-{pid}"
    group.mkdir()
    try:
        if not is_version_1 and not (group / "io.max").exists():
            raise Failed(f"a limited volume needs the io controller; write +io to {CGROUPS}/cgroup.subtree_control")
        for device in map(block_device, folders):
            if not device.exists():
                raise Failed("a limited volume needs a block device; set TMPDIR to a directory on ext4 or XFS")
            disk = device.parent if (device / "partition").exists() else device
            number = (disk / "dev").read_text().strip()
            for kind, limit in ("bps", mb_per_s * 10**6), ("iops", requests_per_s):
                if is_version_1:
                    (group / f"blkio.throttle.write_{kind}_device").write_text(f"{number} {limit}")
                else:
                    (group / "io.max").write_text(f"{number} w{kind}={limit}")
        (group / "cgroup.procs").write_text(str(pid))
        yield
    finally:
        group.rmdir()
