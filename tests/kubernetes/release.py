"""The release `kafka` in the current namespace, as a user with a values.yaml sees it."""

import base64
import json
import os
import ssl
import subprocess
from pathlib import Path
from typing import Any

import yaml

from cluster import REPOSITORY
from commands import ROOT, Json, get, run

CHART = ROOT / "deploy/helm/ottla"
SINGLE = {"brokers": {"count": 1}, "controllers": {"count": 1}, "config": {"default.replication.factor": 1}}


def _merged(old: Json, new: Json) -> Json:
    nested = {key: _merged(old.get(key, {}), value) for key, value in new.items() if isinstance(value, dict)}
    return old | new | nested


def secret(name: str, key: str) -> str:
    return base64.b64decode(get("secret", name)["data"][key]).decode()


class Release:
    def __init__(self, namespace: str, folder: Path) -> None:
        self.domain = f"{namespace}.svc.cluster.local"
        self.host = f"kafka.{self.domain}"
        self.folder = folder
        self.connection = ["--bootstrap-server", f"{self.host}:9092"]
        self._values = folder / "values.yaml"
        (folder / "deploy").symlink_to(ROOT / "deploy")
        # Eight nodes must fit on two cores.
        small = {"resources": {"requests": {"cpu": "200m", "memory": "64Mi"}}}
        self._values.write_text(json.dumps({"image": {"repository": REPOSITORY, "tag": "1"}, "brokers": small}))

    def set(self, *changes: Json) -> None:
        for change in changes:
            self._values.write_text(json.dumps(_merged(yaml.safe_load(self._values.read_text()), change)))

    def helm(self, verb: str, *flags: str, chart: Path = CHART) -> None:
        run("helm", verb, "kafka", chart, "--values", self._values, "--wait", "--timeout=8m", *flags)

    def install(self, *changes: Json) -> None:
        self.set(*changes)
        self.helm("install")

    def upgrade(self, *changes: Json) -> None:
        self.set(*changes)
        self.helm("upgrade")

    def shell(self, script: str) -> None:
        run("bash", "-euo", "pipefail", "-c", script, cwd=self.folder)

    def connect(self, port: int) -> None:
        """Makes `ottla` use this port, with the client.properties of the folder."""
        self.connection = ["-b", f"{self.host}:{port}", "--command-config", f"{self.folder}/client.properties"]

    def ottla(self, arguments: str, stdin: str = "") -> str:
        return run(os.environ["OTTLA_BIN"], *arguments.split(), *self.connection, stdin=stdin)

    def rows(self, arguments: str) -> Any:
        return json.loads(self.ottla(f"{arguments} --output json"))

    def assert_healthy(self) -> None:
        """Low free space depends on the machine, and is ignored."""
        command = [os.environ["OTTLA_BIN"], "doctor", "--json", *self.connection]
        report = json.loads(subprocess.run(command, stdout=subprocess.PIPE, timeout=300, check=False).stdout)
        assert not report["unchecked"] and all(found["problem"].endswith("% free.") for found in report["findings"]), report

    def write(self, topic: str, count: int) -> None:
        self.ottla(f"produce {topic} --key-separator :", "".join(f"{number}:{number}\n" for number in range(count)))

    def read(self, topic: str) -> list[int]:
        return sorted(map(int, self.ottla(f"consume {topic} --from-beginning --exit").split()))

    def replicas(self) -> dict[int, int]:
        return {row["broker"]: row["replicas"] for row in self.rows("brokers list")}

    def ready(self) -> dict[str, str]:
        """The container id of each ready node, which every restart changes."""
        return {
            pod["metadata"]["name"]: status["containerID"]
            for pod in get("pods", "--selector=app.kubernetes.io/component")["items"]
            for status in pod["status"].get("containerStatuses", [])
            if status["ready"]
        }

    def presents(self, certificate: str, port: int) -> bool:
        """Whether every broker presents this certificate."""
        hosts = [f"kafka-node-{broker}.{self.domain}" for broker in self.replicas()]
        return all(ssl.get_server_certificate((host, port), timeout=10) == certificate for host in hosts)
