"""Machines with their own systemd, files and address, on a bridge in the caller's network namespace. They need root."""

import contextlib
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from support.waiting import wait_for

WORKSTATION = "10.0.0.100"
# What the manual's `ssh root@HOST COMMAND` does here. Each machine's folder has the id of its first process.
SSH = """#!/bin/sh
host=${1#root@}
shift
exec nsenter --all --target "$(cat "$(dirname "$0")/../$host/pid")" env -i PATH=/usr/sbin:/usr/bin sh -c "$*"
"""


@contextlib.contextmanager
def control_group() -> Iterator[Path]:
    """A new cgroup below this process's own. It can be removed only after the machines' processes have ended."""
    mount = subprocess.check_output(
        ["findmnt", "--noheadings", "--first-only", "--types=cgroup2", "--output=TARGET"], text=True
    )
    own = Path("/proc/self/cgroup").read_text().rpartition("0::/")[2]
    group = Path(tempfile.mkdtemp(prefix="ottla-test-", dir=Path(mount.strip(), own.strip())))
    try:
        yield group
    finally:
        wait_for("the machines to end", lambda: "populated 0" in (group / "cgroup.events").read_text())
        for folder, _, _ in group.walk(top_down=False):
            folder.rmdir()


def ip(line: str) -> None:
    subprocess.run(["ip", *line.split()], check=True)


class Network:
    def __init__(self, work: Path, group: Path) -> None:
        self.work, self.group, self.tools = work, group, work / "bin"
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        self.boots = 0
        self.tools.mkdir()
        (self.tools / "ssh").write_text(SSH)
        (self.tools / "ssh").chmod(0o755)
        ip("link add switch address 02:00:00:00:00:64 type bridge")
        ip(f"address add {WORKSTATION}/24 dev switch")
        ip("link set switch up")

    def boot(self, host: str) -> None:
        """Starts a new machine, or one that was switched off."""
        self.boots += 1
        home, group, port = self.work / host, self.group / str(self.boots), f"port{self.boots}"
        home.mkdir(exist_ok=True)
        group.mkdir()
        script = (
            'echo 0 >"$1/cgroup.procs" && exec unshare --net --pid --mount --uts --ipc --cgroup --kill-child "$2" "$3"'
        )
        process = subprocess.Popen(["sh", "-c", script, "-", group, Path(__file__).with_name("boot-machine.sh"), home])
        self.running[host] = process
        pid = wait_for(
            "the first process", lambda: Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().strip()
        )
        (home / "pid").write_text(pid)
        wait_for("systemd", lambda: Path(f"/proc/{pid}/comm").read_text() == "systemd\n")
        address = f"02:00:00:00:00:{int(host.rpartition('.')[2]):02x}"
        ip(f"link add {port} master switch up type veth peer name eth0 address {address} netns {pid}")
        self.run(host, f"ip address add {host}/24 dev eth0 && ip link set eth0 up")
        wait_for(
            "the boot",
            lambda: self.run(host, "systemctl start systemd-journald 2>&1 && echo up || true").endswith("up\n"),
        )

    def switch_off(self, host: str) -> None:
        """The link goes first, so that no peer sees its connections close. Writes that were not synced survive."""
        self.run(host, "ip link set eth0 down")
        process = self.running.pop(host)
        process.kill()
        process.wait()
        events = [group / "cgroup.events" for group in self.group.iterdir() if group.is_dir()]
        wait_for(
            "its processes to end",
            lambda: sum("populated 1" in file.read_text() for file in events) == len(self.running),
        )

    def run(self, host: str, command: str, data: bytes = b"") -> str:
        return subprocess.check_output([self.tools / "ssh", host, command], input=data).decode()

    def install(self, host: str, package: Path) -> None:
        self.run(
            host,
            "cat >/tmp/ottla.deb && dpkg --no-triggers --install /tmp/ottla.deb && rm /tmp/ottla.deb",
            package.read_bytes(),
        )
