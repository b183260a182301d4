"""Runs the nodes of one cluster as processes on loopback. OTTLA_BIN names the binary, and KEEP=1 keeps the files."""

import contextlib
import os
import random
import shutil
import signal
import socket
import subprocess
import tempfile
import urllib.request
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Self

from support.waiting import TIMEOUT

# Below the ports of the Rust harness, of tests/clients and of outgoing connections.
PORTS = range(5000, 9000)


def node_settings(node: int, log_dirs: Sequence[Path], voters: Mapping[int, str], listeners: Mapping[str, str]) -> dict[str, object]:
    """The settings that place a node of Ottla or Kafka in its cluster. `voters` and `listeners` have addresses as their values.

    A node with the listener INTERNAL is a broker, and one with the listener CONTROLLER is a controller.
    """
    roles = [role for role, listener in (("broker", "INTERNAL"), ("controller", "CONTROLLER")) if listener in listeners]
    settings: dict[str, object] = {
        "node.id": node,
        "log.dirs": ",".join(map(str, log_dirs)),
        "controller.quorum.voters": ",".join(f"{voter}@{address}" for voter, address in voters.items()),
        "controller.listener.names": "CONTROLLER",
        "process.roles": ",".join(roles),
        "listeners": ",".join(f"{name}://{address}" for name, address in listeners.items()),
    }
    if "broker" in roles:
        settings["inter.broker.listener.name"] = "INTERNAL"
    return settings


class Launcher:
    """Owns a temporary folder, ports and processes, which all end with the `with` block. A subclass chooses the nodes' settings."""

    def __init__(self, binary: str | None = None, root: Path | None = None) -> None:
        """A caller that names a `root` and wants to keep it does not use `with`, and ends the nodes itself."""
        self.binary = binary or os.environ["OTTLA_BIN"]
        self.root = root or Path(tempfile.mkdtemp(prefix="ottla-system-"))
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self._reservations = contextlib.ExitStack()

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as cleanup:
            cleanup.push(self)
            self.launch()
            cleanup.pop_all()
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        self.kill(*self.processes)
        # A fixture never sees its test's error, and pytest shows this output only after a failure.
        for node in self.processes if error_type or "PYTEST_CURRENT_TEST" in os.environ else ():
            print(f"node {node}:", *self.log(node).splitlines()[-10:], sep="\n")
        self._reservations.close()
        if os.environ.get("KEEP"):
            print(f"the files are in {self.root}")
        else:
            shutil.rmtree(self.root)

    def launch(self) -> None:
        """Formats and starts the nodes at the beginning of the `with` block."""

    def reserve_port(self) -> int:
        """A bound socket that does not listen keeps other tests off the port, also while its node restarts."""
        reservation = self._reservations.enter_context(socket.socket())
        while not reservation.getsockname()[1]:
            with contextlib.suppress(OSError):
                reservation.bind(("127.0.0.1", random.SystemRandom().choice(PORTS)))
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        return reservation.getsockname()[1]

    def write_properties(self, name: str, settings: Mapping[str, object]) -> Path:
        path = self.root / f"{name}.properties"
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        return path

    def server_command(self, config: Path) -> list[Any]:
        return [self.binary, "server", "--config", config]

    def spawn(self, node: int, config: Path, command: Sequence[Any] = (), **popen_options: Any) -> None:
        """Starts a node without waiting for it. Its log continues that of its earlier processes.

        A `command` replaces the server's, and gets the path of the properties file as its last argument.
        """
        arguments = [*command, config] if command else self.server_command(config)
        with open(self.log_path(node), "ab") as output:
            self.processes[node] = subprocess.Popen(arguments, stdin=subprocess.DEVNULL, stdout=output, stderr=output, **popen_options)

    def is_running(self, node: int) -> bool:
        return node in self.processes and self.processes[node].poll() is None

    def kill(self, *nodes: int, signal_number: int = signal.SIGKILL) -> None:
        for node in nodes:
            self.processes[node].send_signal(signal_number)
        for node in nodes:
            self.processes[node].wait(TIMEOUT)

    def log_path(self, node: int) -> Path:
        return self.root / f"{node}.out"

    def log(self, node: int) -> str:
        return self.log_path(node).read_text(errors="replace")

    def run(self, arguments: Sequence[object], bootstrap: str, text: str = "") -> subprocess.CompletedProcess[str]:
        """Runs an `ottla` command with `text` as its input, whatever its exit code."""
        environment = os.environ | {"OTTLA_BOOTSTRAP_SERVER": bootstrap}
        command = [self.binary, *map(str, arguments)]
        return subprocess.run(command, env=environment, input=text, capture_output=True, text=True, timeout=2 * TIMEOUT, check=False)


def http_get(address: str, path: str) -> str | None:
    """The response's body, or None after any error."""
    with contextlib.suppress(OSError), urllib.request.urlopen(f"http://{address}{path}", timeout=10) as response:
        return response.read().decode()
