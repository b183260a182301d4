"""The cluster that run.sh has started."""

import os
import signal
import subprocess
from pathlib import Path

PORTS = {broker: int(os.environ["CLUSTER_PORT"]) + broker - 1 for broker in (1, 2, 3)}
BOOTSTRAP = ",".join(f"127.0.0.1:{port}" for port in PORTS.values())


def pid(broker: int) -> int:
    return int(Path(os.environ["CLUSTER_DATA"], "pids", f"broker-{broker}.pid").read_text())


def kill(broker: int) -> None:
    os.kill(pid(broker), signal.SIGKILL)


def ottla(*arguments: str, text: str = "") -> str:
    """Runs a command against the cluster, and returns its output."""
    command = [os.environ["OTTLA_BIN"], *arguments, "-b", BOOTSTRAP]
    return subprocess.run(command, input=text, check=True, stdout=subprocess.PIPE, text=True).stdout
