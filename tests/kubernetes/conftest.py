"""One Kubernetes for the run, and a namespace for each test."""

import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

import cluster
from commands import run
from release import Release


@pytest.fixture(scope="session")
def kubernetes() -> None:
    try:
        cluster.start()
    except TimeoutError:
        print(run("tail", *Path.home().glob("*.log")))
        raise


@pytest.fixture
def release(kubernetes: None, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Release]:
    namespace = f"test-{uuid.uuid4().hex[:6]}"
    run("kubectl", "create", "namespace", namespace)
    run("kubectl", "label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
    run("kubectl", "config", "set-context", "--current", "--namespace", namespace)
    failures = request.session.testsfailed
    yield Release(namespace, tmp_path)
    if request.session.testsfailed > failures:
        print(run("kubectl", "get", "pods"))
        logs = "logs --selector=app.kubernetes.io/instance --all-containers --prefix --ignore-errors --tail=15"
        subprocess.run(["kubectl", *logs.split()], check=False)
    run("kubectl", "delete", "statefulsets,jobs", "--all")
    run("kubectl", "delete", "pods", "--all", "--now")
    run("kubectl", "delete", "namespace", namespace, "--wait=false")
