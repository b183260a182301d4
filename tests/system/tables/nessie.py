"""Nessie's server with its Iceberg REST catalog, which keeps its state in memory and its files in an S3 server."""

import contextlib
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import requests

from support import java
from support.waiting import TIMEOUT, wait_for

# Maven Central has no runnable jar of a later release.
VERSION = "0.99.0"


class Nessie:
    def __init__(self, port: int) -> None:
        self.upstream = f"http://127.0.0.1:{port}/iceberg"
        self.settings = {"ottla.iceberg.catalog.url": self.upstream, "ottla.iceberg.catalog.warehouse": "lake"}

    def metadata(self, table: str) -> Any:
        return requests.get(f"{self.upstream}/v1/main/namespaces/ottla/tables/{table}", timeout=TIMEOUT).json().get("metadata")


def runner_jar() -> Path:
    jar = java.FOLDER / f"nessie/nessie-quarkus-{VERSION}-runner.jar"
    if not jar.exists():
        artifact = [f"-Dartifact=org.projectnessie.nessie:nessie-quarkus:{VERSION}:jar:runner", f"-DoutputDirectory={jar.parent}"]
        java.install("again", "mvn", "--batch-mode", "--quiet", "--file", java.BROKER_POM, "dependency:copy", *artifact)
    return jar


@contextlib.contextmanager
def nessie(folder: Path, s3: dict[str, str]) -> Iterator[Nessie]:
    store = {"endpoint": s3["endpoint"], "region": s3["region"], "path-style-access": "true", "access-key": "urn:nessie-secret:quarkus:store"}
    # The engines have credentials of their own.
    store["request-signing-enabled"] = "false"
    settings = {
        "quarkus.http.host": "127.0.0.1",
        "quarkus.http.port": 0,
        "quarkus.management.host": "127.0.0.1",
        "quarkus.management.port": 0,
        "quarkus.otel.sdk.disabled": "true",
        "nessie.catalog.default-warehouse": "lake",
        "nessie.catalog.warehouses.lake.location": f"s3://{s3['bucket']}/",
        "store.name": s3["key"],
        "store.secret": s3["secret"],
    } | {f"nessie.catalog.service.s3.default-options.{key}": value for key, value in store.items()}
    command = [*java.JAVA, "-Daws.disableEc2Metadata=true", *(f"-D{key}={value}" for key, value in settings.items()), "-jar", runner_jar()]
    log = folder / "nessie.log"
    with log.open("w") as output, subprocess.Popen(command, cwd=folder, stdout=output, stderr=output) as server:

        def address() -> re.Match[str] | None:
            assert server.poll() is None, log.read_text()
            return re.search(r"Listening on: http://127\.0\.0\.1:(\d+)", log.read_text())

        try:
            yield Nessie(int(wait_for("Nessie", address)[1]))
        finally:
            server.kill()
