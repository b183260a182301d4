"""Clusters that run side by side, and whose nodes can be killed and restarted one by one."""

import json
import random
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from offline.clients import Clients
from offline.cluster import Cluster, Node


def unused_ports() -> Iterator[int]:
    """Yields each port once. They are below the ephemeral range, so no connection takes one while its node is down."""
    for port in range(random.randrange(20_000, 30_000), 32_768):
        with suppress(OSError):
            socket.create_server(("127.0.0.1", port)).close()
            yield port


PORTS = unused_ports()


class LinkedCluster(Cluster):
    """Runs as one system, "kafka" or "ottla", in a folder of its own."""

    def __init__(self, system: str, ottla: str, libs: str, root: Path, layout: str = "combined") -> None:
        root.mkdir()
        super().__init__(ottla, libs, layout, root)
        self.system = system
        for node in self.nodes:
            node.ports = {name: next(PORTS) for name in node.ports}
        self.overrides: dict[str, object] = {}
        replicas = len(self.brokers)
        defaults = {"min.insync.replicas": min(replicas, 2), "default.replication.factor": replicas}
        self.configure(defaults | {"broker.session.timeout.ms": 9000})

    def configure(self, values: dict[str, object]) -> None:
        """Overrides keys on every node."""
        self.overrides |= values
        for node in self.nodes:
            lines = self.properties(node, self.system) | self.overrides
            node.file(self.system).write_text("".join(f"{key}={value}\n" for key, value in lines.items()))

    def format_and_start(self) -> None:
        if self.system == "kafka":
            self.format_kafka()
        else:
            for node in self.nodes:
                self.ottla("format", "--cluster-id", self.root.name, "--config", str(node.file("ottla")))
        self.restart()

    def restart(self) -> None:
        """Starts the nodes that are down, and waits until all replicas are in sync."""
        program = [*self.java, "kafka.Kafka"] if self.system == "kafka" else [self.binary, "server"]
        for node in self.nodes:
            if not node.process:
                with (self.root / f"{self.system}-{node.id}.log").open("ab") as log:
                    node.process = subprocess.Popen([*program, str(node.file(self.system))], stdout=log, stderr=log)
        Clients(self).connect()

    def kill_leader(self, topic: str) -> Node:
        """Sends SIGKILL to the leader of the topic's first partition."""
        clients = Clients(self)
        node = self.nodes[clients.admin.list_topics(topic, timeout=30).topics[topic].partitions[0].leader - 1]
        node.process.kill()
        node.process.wait()
        node.process = None
        return node

    def mirror_command(self, *arguments: str) -> list[str]:
        return [self.binary, "mirror", *arguments, "--bootstrap-server", self.bootstrap()]

    def mirror(self, *arguments: str, exit_code: int = 0) -> None:
        """Runs an `ottla mirror` command against this cluster, and shows its output."""
        print(f"{self.root.name}$ ottla mirror {' '.join(arguments)}", flush=True)
        found = subprocess.run(self.mirror_command(*arguments), stderr=subprocess.STDOUT, check=False).returncode
        assert found == exit_code, f"exit code {found}"

    def mirror_rows(self, *arguments: str) -> list[dict[str, Any]]:
        """Returns the rows of an `ottla mirror` command, whatever its exit code."""
        command = self.mirror_command(*arguments, "--output", "json")
        return json.loads(subprocess.run(command, capture_output=True, text=True, check=False).stdout or "[]")


@contextmanager
def workspace() -> Iterator[tuple[Path, ExitStack]]:
    """Yields a temporary folder, and a stack for the callbacks that end the processes."""
    root = Path(tempfile.mkdtemp(prefix="ottla-live-"))
    print(f"The logs are in {root}, which is removed after a success.", flush=True)
    with ExitStack() as processes:
        yield root, processes
    shutil.rmtree(root)
