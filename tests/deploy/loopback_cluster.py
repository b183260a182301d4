"""Three controllers and three brokers on fixed loopback ports, for a network namespace of their own."""

import json
import os
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from polling import PATIENCE, page, until

CONTROLLERS, BROKERS = (101, 102, 103), (1, 2, 3)
NODES = CONTROLLERS + BROKERS
# That of the damaged metadata log which one fault puts in place.
_CLUSTER_ID = "test-cluster"


def client_port(broker: int) -> int:
    return 9000 + broker


def internal_port(node: int) -> int:
    return 19000 + node


class Cluster:
    """Has the topic `orders`, with three partitions on all brokers. Each broker has two log directories."""

    def __init__(self, work: Path, *settings: str) -> None:
        self.settings = settings
        self.work = work
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        seats = " ".join(f"{node}={self.directory(node)}" for node in CONTROLLERS)
        self.ottla(f"format-quorum --cluster-id {_CLUSTER_ID} {seats}")
        for node in NODES:
            self.start(node)
        for node in NODES:
            self.wait_ready(node)
        self.ottla("topics create orders --partitions 3 --replication-factor 3")

    def directory(self, node: int) -> Path:
        return self.work / str(node)

    def start(self, node: int, *settings: str, wrapper: Sequence[str] = (), program: Sequence[str] = ()) -> None:
        """`settings` are lines of its properties file that override the usual ones. `program` replaces OTTLA_BIN."""
        voters = ",".join(f"{voter}@127.0.0.1:{internal_port(voter)}" for voter in CONTROLLERS)
        home, internal = self.directory(node), f"127.0.0.1:{internal_port(node)}"
        lines = [f"node.id={node}", f"controller.quorum.voters={voters}"]
        if node in CONTROLLERS:
            lines += ["process.roles=controller", f"listeners=CONTROLLER://{internal}", f"log.dirs={home}"]
        else:
            lines += [
                "process.roles=broker",
                f"listeners=PLAINTEXT://127.0.0.1:{client_port(node)},INTERNAL://{internal}",
                f"log.dirs={home}/a,{home}/b",
                "replica.lag.time.max.ms=5000",
                "transaction.max.timeout.ms=1000",
                "log.retention.check.interval.ms=1000",
                "log.cleaner.backoff.ms=500",
                "offsets.topic.num.partitions=1",
            ]
        config = self.work / f"{node}.properties"
        config.write_text("\n".join([*lines, *self.settings, *settings]))
        command = [*wrapper, *(program or [os.environ["OTTLA_BIN"]]), "server", "--config", str(config)]
        with (self.work / f"{node}.log").open("ab") as log:
            self.processes[node] = subprocess.Popen(command, stdout=log, stderr=log)

    def wait_ready(self, node: int) -> None:
        until(f"node {node} is ready", lambda: page("127.0.0.1", internal_port(node), "/readyz"))

    def stop(self, node: int) -> None:
        self.processes[node].terminate()
        self.processes[node].wait(PATIENCE)

    def kill(self, node: int) -> None:
        self.processes[node].kill()
        self.processes[node].wait(PATIENCE)

    def ottla(self, arguments: str, lines: str = "") -> str:
        """Runs a command that has to succeed, and returns what it prints."""
        bootstrap = ",".join(f"127.0.0.1:{client_port(broker)}" for broker in BROKERS)
        command, environment = [os.environ["OTTLA_BIN"], *arguments.split()], {"OTTLA_BOOTSTRAP_SERVER": bootstrap}
        done = subprocess.run(command, input=lines, env=environment, text=True, capture_output=True, check=False)
        assert done.returncode == 0, f"ottla {arguments}: {done.stderr}"
        return done.stdout

    def first_partition(self, topic: str) -> Any:
        """Its row of `ottla topics describe`."""
        return json.loads(self.ottla(f"topics describe {topic} --output json"))[0]

    def first_segment(self, broker: int, topic: str) -> Path:
        return min(self.directory(broker).glob(f"*/{topic}-0/*.log"))
