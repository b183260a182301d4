"""One set of nodes that runs as Kafka or as Ottla, from the same properties files and on the same loopback ports."""

import hashlib
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from support.java import JAVA
from support.launcher import Launcher

CLUSTER_ID = "bWlncmF0aW9uLXRlc3QtMQ"
LAYOUTS = {
    "single": ["broker,controller"],
    "combined": ["broker,controller"] * 3,
    "dedicated": ["controller", "broker", "broker"],
}
LISTENERS = ["ADMIN", "CLIENT", "INTERNAL", "CONTROLLER"]


@dataclass
class Node:
    id: int
    roles: str
    root: Path
    disks: int
    ports: dict[str, int]

    @property
    def is_broker(self) -> bool:
        return "broker" in self.roles

    def dirs(self, system: str) -> str:
        return ",".join(str(self.root / system / f"node{self.id}-disk{disk}") for disk in range(self.disks))

    def file(self, system: str) -> Path:
        return self.root / f"{system}-{self.id}.properties"

    def address(self, listener: str) -> str:
        return f"127.0.0.1:{self.ports[listener]}"


class Cluster(Launcher):
    """`libs` is the folder of Kafka's jars. `with` starts no node."""

    def __init__(self, libs: Path | None, layout: str) -> None:
        super().__init__()
        self.layout, self.system = layout, "kafka"
        self.java = [*JAVA, "-cp", f"{libs}/*"]
        self.nodes = [
            Node(
                id,
                roles,
                self.root,
                2 if layout != "single" and "broker" in roles else 1,
                {name: self.reserve_port() for name in LISTENERS},
            )
            for id, roles in enumerate(LAYOUTS[layout], 1)
        ]
        self.brokers = [node for node in self.nodes if node.is_broker]
        self.controllers = [node for node in self.nodes if "controller" in node.roles]
        self.is_kafka_3 = bool(libs) and any(libs.glob("kafka-clients-3.*"))
        for node in self.nodes:
            for system in ("kafka", "ottla"):
                self.write_properties(node.file(system).stem, self.properties(node, system))

    def properties(self, node: Node, system: str) -> dict[str, object]:
        own = (LISTENERS[:3] if node.is_broker else []) + (["CONTROLLER"] if node in self.controllers else [])
        values: dict[str, object] = {
            "node.id": node.id,
            "process.roles": node.roles,
            "log.dirs": node.dirs(system),
            "listeners": ",".join(f"{name}://{node.address(name)}" for name in own),
            "listener.security.protocol.map": ",".join(
                f"{name}:{'SASL_PLAINTEXT' if name == 'CLIENT' else 'PLAINTEXT'}" for name in LISTENERS
            ),
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(f"{one.id}@{one.address('CONTROLLER')}" for one in self.controllers),
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS",
            "offsets.topic.num.partitions": 5,
            "offsets.topic.replication.factor": len(self.brokers),
            "transaction.state.log.num.partitions": 3,
            "transaction.state.log.replication.factor": len(self.brokers),
            "transaction.state.log.min.isr": 1,
            "group.initial.rebalance.delay.ms": 0,
            "broker.session.timeout.ms": 20000,
        }
        if node.is_broker:
            values |= {
                "inter.broker.listener.name": "INTERNAL",
                "sasl.enabled.mechanisms": "SCRAM-SHA-256",
                "listener.name.client.scram-sha-256.sasl.jaas.config": (
                    "org.apache.kafka.common.security.scram.ScramLoginModule required;"
                ),
            }
        if system == "kafka":
            # The import then reads a snapshot and the log after it.
            values["metadata.log.max.record.bytes.between.snapshots"] = 4096
            values["log.cleaner.backoff.ms"] = 500
            values["log.cleaner.dedupe.buffer.size"] = 4 << 20
            # On a busy machine, an election during the bootstrap can leave Kafka 3.9 without a metadata.version.
            values["controller.quorum.fetch.timeout.ms"] = 15000
            values["controller.quorum.election.timeout.ms"] = 8000
            values["controller.quorum.request.timeout.ms"] = 10000
            # Without a quorum, the last combined node would wait for five minutes.
            values["controlled.shutdown.enable"] = str(self.layout != "combined").lower()
        return values

    def bootstrap(self, listener: str = "ADMIN") -> str:
        return ",".join(node.address(listener) for node in self.brokers)

    def kafka_tool(self, *arguments: str) -> None:
        done = subprocess.run([*self.java, *arguments], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr

    def ottla(self, *arguments: str, fails_with: str = "") -> str:
        """Runs a command, which must succeed or else fail with the given text. Returns its output."""
        done = self.run(arguments, self.bootstrap())
        assert (done.returncode != 0) == bool(fails_with) and fails_with in done.stderr, done.stdout + done.stderr
        return done.stdout + done.stderr

    def format_kafka(self) -> None:
        for node in self.nodes:
            self.kafka_tool("kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", str(node.file("kafka")))

    def server_command(self, config: Path) -> list[Any]:
        return [*self.java, "kafka.Kafka", config] if self.system == "kafka" else super().server_command(config)

    def start(self, system: str) -> None:
        """Starts the nodes that do not run, without waiting for them."""
        self.system = system
        for node in self.nodes:
            if not self.is_running(node.id):
                self.spawn(node.id, node.file(system))

    def stop(self) -> None:
        """Stops the nodes cleanly and one at a time, node 1 last."""
        for node in sorted(self.processes, reverse=True):
            self.kill(node, signal_number=signal.SIGTERM)

    def crash(self) -> None:
        self.kill(*self.processes)

    def checksums(self, system: str) -> dict[Path, str]:
        files = (path for path in (self.root / system).rglob("*") if path.is_file())
        return {path: hashlib.sha256(path.read_bytes()).hexdigest() for path in files}
