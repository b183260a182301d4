"""One node that is broker and controller, in a folder that outlasts a run."""

import os
import signal
import socket
import subprocess
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from ..compare.client import Client
from ..compare.clusters import CLUSTER_ID, JAVA, run
from ..compare.processes import Node
from ..compare.wire import Refused
from ..faults.waiting import until
from .connection import Connection

_PATIENCE_SECONDS = 600
_JVM_OUT_OF_MEMORY = 3


def free_ports() -> list[int]:
    """For clients, other brokers and the controller."""
    with ExitStack() as sockets:
        return [sockets.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(3)]


class Server:
    def __init__(self, folder: Path, is_kafka: bool, ports: Sequence[int], settings: Sequence[str]) -> None:
        self.folder, self.data, self.bucket, self.is_kafka = folder, folder / "data", folder / "bucket", is_kafka
        self._ports, self.settings = ports, list(settings)
        self._node: Node | None = None
        # Whether the running process is the one that received the aged state from clients.
        self.has_aged = False

    @property
    def pid(self) -> int:
        assert self._node
        return int(self._node.pid)

    def is_running(self) -> bool:
        return self._node is not None and self._node.process.poll() is None

    def ran_out_of_memory(self) -> bool:
        """Whether the process ends within a few seconds, as the kernel or a JVM ends it for lack of memory."""
        assert self._node
        with suppress(subprocess.TimeoutExpired):
            self._node.process.wait(5)
        code = self._node.process.returncode
        return bool(code == -signal.SIGKILL or (self.is_kafka and code == _JVM_OUT_OF_MEMORY))

    def launch(self, prefix: Sequence[str] = (), java_options: Sequence[str] = ()) -> None:
        """Starts the process, through the command `prefix`, and does not wait for it."""
        config = self.folder / "node.properties"
        config.write_text("".join(f"{key}={value}\n" for key, value in self._properties().items()))
        if self.is_kafka:
            java = [*JAVA, *java_options, "-cp", f"{os.environ['KAFKA_JARS']}/*"]
            tool, server = [*java, "kafka.tools.StorageTool"], [*java, "kafka.Kafka"]
        else:
            tool, server = [os.environ["OTTLA_BIN"]], [os.environ["OTTLA_BIN"], "server", "--config"]
        if not self.data.exists():
            run([*tool, "format", "--cluster-id", CLUSTER_ID, "--config", config], timeout=120)
        self._node, self.has_aged = Node("the node", [*prefix, *server, config], self.folder / "node.log"), False

    def stop(self) -> None:
        if self._node:
            self._node.process.terminate()
            self._node.process.wait(_PATIENCE_SECONDS)

    def kill(self) -> None:
        if self._node:
            self._node.kill()

    def connect(self) -> Connection:
        return Connection(self._ports[0])

    def wait_for(self, what: str, holds: Callable[[Connection], object], pause: float = 0.02) -> None:
        """An error counts as "not yet". Raises Ended if the process ends."""

        def attempt() -> object:
            assert self._node
            self._node.check()
            try:
                with self.connect() as connection:
                    return holds(connection)
            except (OSError, Refused):
                return False

        until(what, attempt, _PATIENCE_SECONDS, pause)

    def load(self, command: str, topic: str, **options: float) -> Any:
        """Runs the load generator, which uses librdkafka, and returns its figures."""
        flags = [f"--{name.replace('_', '-')}={value}" for name, value in options.items()]
        flags += [f"--bootstrap=127.0.0.1:{self._ports[0]}", f"--topic={topic}"]
        return Client(os.environ["LOAD_BIN"]).call(command, *flags, timeout=options.get("seconds", 0) + 300)

    def live_heap_bytes(self) -> int:
        """Of a JVM. The histogram follows a full garbage collection, and ends with the total."""
        return int(run(["jcmd", self.pid, "GC.class_histogram"], timeout=120).split()[-1])

    def _properties(self) -> dict[str, object]:
        clients, internal, controller = (f"127.0.0.1:{port}" for port in self._ports)
        listeners = f"CLIENTS://{clients},INTERNAL://{internal}"
        properties: dict[str, object] = {
            "process.roles": "broker,controller",
            "node.id": 1,
            "log.dirs": self.data,
            "controller.quorum.voters": f"1@{controller}",
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "INTERNAL",
            "listeners": f"{listeners},CONTROLLER://{controller}",
            "advertised.listeners": listeners,
            "listener.security.protocol.map": "CLIENTS:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "offsets.topic.replication.factor": 1,
            "producer.id.expiration.ms": 30_000,
            "producer.id.expiration.check.interval.ms": 10_000,
        }
        if self.bucket.exists():
            properties["ottla.tier.url"] = self.bucket
            properties["remote.log.manager.task.interval.ms"] = properties["log.retention.check.interval.ms"] = 1000
        return properties | dict(setting.split("=", 1) for setting in self.settings)
