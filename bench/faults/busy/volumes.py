"""XFS on loop devices whose throughput and sync time can change during a run.

Nothing outlasts the run's namespaces, even after a kill: the images have no names, and a loop device ends with its mount.
"""

import subprocess
from pathlib import Path

from ..cluster import run_command
from .options import Options

_SIZE = 32 << 30


class Volume:
    def __init__(self, program: Path, path: Path, options: Options) -> None:
        self.path = path
        image, device = program.with_name(f"{path.name}.image"), path.with_suffix(".device")
        with image.open("wb") as file:
            file.truncate(_SIZE)
        run_command("mkfs.xfs", "-q", image)
        device.touch()
        path.mkdir()
        requests = [str(options.volume_requests), f"{options.request_ms * 1e3:.0f}"]
        pipe, command = subprocess.PIPE, [*map(str, [program, image, device, path.parent]), *requests]
        self._server = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, start_new_session=True)
        self._read_written_bytes()
        image.unlink()
        run_command("mount", "-o", "loop", device, path)
        # Without direct I/O, a loop device passes on one request at a time.
        source = subprocess.check_output(["findmnt", "--noheadings", "--output", "SOURCE", path], text=True)
        run_command("losetup", "--direct-io=on", source.strip())
        self.limit(options.volume_rate, options.sync_ms)

    def limit(self, mb_per_s: float, sync_ms: float) -> None:
        """The volume hangs while its rate is 0."""
        self._limits = f"{mb_per_s * 1e6:.0f} {sync_ms * 1e3:.0f}"
        self.written_bytes()

    def written_bytes(self) -> int:
        print(self._limits, file=self._server.stdin, flush=True)
        return self._read_written_bytes()

    def unplug(self) -> None:
        """Fails all further I/O, so that nothing waits for the volume's backlog."""
        self._server.kill()
        self._server.wait()

    def _read_written_bytes(self) -> int:
        assert self._server.stdout
        if not (line := self._server.stdout.readline()):
            raise ChildProcessError(f"the volume {self.path.name} ended with {self._server.wait()}")
        return int(line)


class Volumes:
    """The volumes of each broker."""

    def __init__(self, folder: Path) -> None:
        self.of: dict[int, list[Volume]] = {}
        self._program, self._mounts = folder / "volume", folder / "volumes"
        run_command("cc", "-O2", "-pthread", "-o", self._program, Path(__file__).with_name("volume.c"))
        self._mounts.mkdir()
        run_command("mount", "-t", "tmpfs", "tmpfs", self._mounts)

    def add(self, broker: int, options: Options) -> None:
        volumes = self.of.setdefault(broker, [])
        volumes.append(Volume(self._program, self._mounts / f"broker-{broker}-{len(volumes) + 1}", options))

    def written_bytes(self) -> dict[int, int]:
        return {broker: sum(each.written_bytes() for each in volumes) for broker, volumes in self.of.items()}

    def unplug(self) -> None:
        for volumes in self.of.values():
            for volume in volumes:
                volume.unplug()

    def close(self) -> None:
        self.unplug()
        run_command("umount", "--lazy", self._mounts)
