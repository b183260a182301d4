"""Clusters that run side by side, and whose nodes can be killed and restarted one by one."""

import json
import subprocess
from pathlib import Path
from typing import Any

from migration.clients import Clients
from migration.cluster import Cluster, Node


class LinkedCluster(Cluster):
    """Runs as Kafka if it is given Kafka's jars, and otherwise as Ottla. The name is Ottla's cluster id."""

    def __init__(self, name: str, libs: Path | None = None, layout: str = "combined") -> None:
        super().__init__(libs, layout)
        self.name, self.system = name, "kafka" if libs else "ottla"
        self.overrides: dict[str, object] = {}
        replicas = len(self.brokers)
        defaults = {"min.insync.replicas": min(replicas, 2), "default.replication.factor": replicas}
        self.configure(defaults | {"broker.session.timeout.ms": 9000})

    def configure(self, values: dict[str, object]) -> None:
        """Overrides keys on every node."""
        self.overrides |= values
        for node in self.nodes:
            self.write_properties(node.file(self.system).stem, self.properties(node, self.system) | self.overrides)

    def format_and_start(self) -> None:
        if self.system == "kafka":
            self.format_kafka()
        else:
            for node in self.nodes:
                self.ottla("format", "--cluster-id", self.name, "--config", str(node.file("ottla")))
        self.restart()

    def restart(self) -> None:
        """Starts the nodes that are down, and waits until all replicas are in sync."""
        self.start(self.system)
        Clients(self).connect()

    def kill_leader(self, topic: str) -> Node:
        """Sends SIGKILL to the leader of the topic's first partition."""
        clients = Clients(self)
        node = self.nodes[clients.admin.list_topics(topic, timeout=30).topics[topic].partitions[0].leader - 1]
        self.kill(node.id)
        return node

    def mirror_command(self, *arguments: str) -> list[str]:
        return [self.binary, "mirror", *arguments, "--bootstrap-server", self.bootstrap()]

    def mirror(self, *arguments: str, exit_code: int = 0) -> None:
        """Runs an `ottla mirror` command against this cluster, and shows its output."""
        print(f"{self.name}$ ottla mirror {' '.join(arguments)}", flush=True)
        found = subprocess.run(self.mirror_command(*arguments), stderr=subprocess.STDOUT, check=False).returncode
        assert found == exit_code, f"exit code {found}"

    def mirror_rows(self, *arguments: str) -> list[dict[str, Any]]:
        """Returns the rows of an `ottla mirror` command, whatever its exit code."""
        command = self.mirror_command(*arguments, "--output", "json")
        return json.loads(subprocess.run(command, capture_output=True, text=True, check=False).stdout or "[]")
