"""One node that is broker and controller, in a folder that outlasts a run."""

import os
import signal
import socket
import subprocess
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from support.launcher import Launcher, node_settings
from support.waiting import wait_for

from ..compare.client import Client
from ..compare.clusters import CLUSTER_ID, JAVA, run
from ..compare.processes import Ended, end_with_parent
from ..compare.wire import Refused
from .connection import NODE, Connection

_PATIENCE_SECONDS = 600
_JVM_OUT_OF_MEMORY = 3


def free_ports() -> list[int]:
    """For clients, other brokers and the controller."""
    with ExitStack() as sockets:
        return [sockets.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(3)]


class Server(Launcher):
    def __init__(self, folder: Path, is_kafka: bool, ports: Sequence[int], settings: Sequence[str]) -> None:
        super().__init__(root=folder)
        self.data, self.bucket, self.is_kafka = folder / "data", folder / "bucket", is_kafka
        self._ports, self.settings = ports, list(settings)
        # Whether the running process is the one that received the aged state from clients.
        self.has_aged = False

    @property
    def pid(self) -> int:
        return self.processes[NODE].pid

    def log_path(self, node: int) -> Path:
        return self.root / "node.log"

    def ran_out_of_memory(self) -> bool:
        """Whether the process ends within a few seconds, as the kernel or a JVM ends it for lack of memory."""
        with suppress(subprocess.TimeoutExpired):
            self.processes[NODE].wait(5)
        code = self.processes[NODE].returncode
        return bool(code == -signal.SIGKILL or (self.is_kafka and code == _JVM_OUT_OF_MEMORY))

    def launch(self, prefix: Sequence[str] = (), java_options: Sequence[str] = ()) -> None:
        """Starts the process, through the command `prefix`, and does not wait for it."""
        config = self.write_properties("node", self._properties())
        if self.is_kafka:
            java = [*JAVA, *java_options, "-cp", f"{os.environ['KAFKA_JARS']}/*"]
            tool, server = [*java, "kafka.tools.StorageTool"], [*java, "kafka.Kafka"]
        else:
            tool, server = [self.binary], [self.binary, "server", "--config"]
        if not self.data.exists():
            run([*tool, "format", "--cluster-id", CLUSTER_ID, "--config", config], timeout=120)
        self.spawn(NODE, config, [*prefix, *server], preexec_fn=end_with_parent)
        self.has_aged = False

    def stop(self) -> None:
        for process in self.processes.values():
            process.terminate()
            process.wait(_PATIENCE_SECONDS)

    def connect(self) -> Connection:
        return Connection(self._ports[0])

    def wait_for(self, what: str, holds: Callable[[Connection], object], pause: float = 0.02) -> None:
        """An error counts as "not yet". Raises Ended if the process ends."""

        def attempt() -> object:
            if not self.is_running(NODE):
                tail = "\n".join(self.log(NODE).splitlines()[-15:])
                raise Ended(f"the node ended with code {self.processes[NODE].returncode}; its last lines:\n{tail}")
            try:
                with self.connect() as connection:
                    return holds(connection)
            except (OSError, Refused):
                return False

        wait_for(what, attempt, _PATIENCE_SECONDS, pause=pause)

    def load(self, command: str, topic: str, **options: float) -> Any:
        """Runs the load generator, which uses librdkafka, and returns its figures."""
        flags = [f"--{name.replace('_', '-')}={value}" for name, value in options.items()]
        flags += [f"--bootstrap=127.0.0.1:{self._ports[0]}", f"--topic={topic}"]
        return Client(os.environ["LOAD_BIN"]).call(command, *flags, timeout=options.get("seconds", 0) + 300)

    def live_heap_bytes(self) -> int:
        """Of a JVM. The histogram follows a full garbage collection, and ends with the total."""
        return int(run(["jcmd", self.pid, "GC.class_histogram"], timeout=120).split()[-1])

    def _properties(self) -> dict[str, object]:
        addresses = (f"127.0.0.1:{port}" for port in self._ports)
        listeners = dict(zip(("CLIENTS", "INTERNAL", "CONTROLLER"), addresses, strict=True))
        properties = node_settings(NODE, [self.data], {NODE: listeners["CONTROLLER"]}, listeners) | {
            "listener.security.protocol.map": "CLIENTS:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "offsets.topic.replication.factor": 1,
            "producer.id.expiration.ms": 30_000,
            "producer.id.expiration.check.interval.ms": 10_000,
        }
        if self.bucket.exists():
            properties["ottla.tier.url"] = self.bucket
            properties["remote.log.manager.task.interval.ms"] = properties["log.retention.check.interval.ms"] = 1000
        return properties | dict(setting.split("=", 1) for setting in self.settings)
