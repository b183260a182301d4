"""A cluster with what a deployment changes between starts."""

import ssl
import struct
import subprocess

from support import wire
from support.cluster import Cluster
from support.waiting import TIMEOUT, wait_for

INCREMENTAL_ALTER_CONFIGS = 44


def alter_config(address: str, resource: tuple[int, int], key: str, value: str, tls: ssl.SSLContext | None = None) -> int | None:
    """Sets a key of a (type, node) resource. Returns the error code, or None if the node closed the connection.

    librdkafka can neither name a logger nor connect to a controller.
    """

    def string(text: str) -> bytes:
        return struct.pack(">h", len(text)) + text.encode()

    request = struct.pack(">hhi", INCREMENTAL_ALTER_CONFIGS, 0, 1) + string("test")
    request += struct.pack(">ib", 1, resource[0]) + string(str(resource[1]))
    request += struct.pack(">i", 1) + string(key) + b"\0" + string(value) + b"\0"
    response = wire.exchange(address, request, tls=tls)
    return int.from_bytes(response[12:14], "big") if response else None


class Deployment(Cluster):
    def move(self, node: int) -> None:
        """Gives a stopped node another port for its peers."""
        self._internal_ports[node] = self.reserve_port()

    def restart_with(self, node: int, settings: dict[str, object]) -> None:
        """Restarts one node with additional settings, which its file keeps until the next start."""
        self.kill(node)
        common, self.settings = self.settings, self.settings | settings
        self.start(node)
        self.settings = common

    def expect_quorum(self, topic: str) -> None:
        wait_for("a new topic", lambda: self.ottla("topics", "create", topic, check=False) and topic in self.states())

    def expect_refusal(self, node: int, words: str) -> None:
        assert self.processes[node].wait(TIMEOUT) == 1
        assert words in self.log(node), self.log(node)

    def tool(self, line: str, status: int = 0, text: str = "") -> str:
        """Runs one of Kafka's tools, and returns its output."""
        name, *words = line.split()
        command = [name, "--bootstrap-server", self.bootstrap, *words]
        done = subprocess.run(
            command, executable=self.binary, cwd=self.root, input=text, capture_output=True, text=True, timeout=TIMEOUT, check=False
        )
        assert done.returncode == status, done
        return done.stdout + done.stderr
