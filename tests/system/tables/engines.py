"""Installs the query engines in an environment of their own, and runs each in a process. As a program, it only installs."""

import fcntl
import functools
import json
import os
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path

from support import java
from support.paths import ROOT, TARGET

HERE = Path(__file__).parent
VENV, OLD_VENV = TARGET / "test-engines", TARGET / "test-engines-old"
FAST, ALL = ("duckdb", "pyiceberg"), ("duckdb", "pyiceberg", "chdb", "spark")
OLD = "old-polars"
SPARK_JARS = (
    "org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:1.12.0",
    # These come before the Hadoop 3.4.2 in pyspark, which fails on Java 25.
    "org.apache.hadoop:hadoop-client-api:3.5.0",
    "org.apache.hadoop:hadoop-client-runtime:3.5.0",
    # On S3, Spark needs the first for the catalog, and the others to read by path.
    "org.apache.iceberg:iceberg-aws-bundle:1.12.0",
    "org.apache.hadoop:hadoop-aws:3.5.0",
    "software.amazon.awssdk:bundle:2.54.3",
)


def environment():
    """Has no cloud settings, so that an engine uses only the credentials and the endpoint of its query."""
    kept = {name: os.environ[name] for name in ("JAVA_HOME", "LANG") if name in os.environ}
    # DuckDB finds its extensions in HOME.
    own = {"HOME": str(VENV), "PATH": f"{VENV / 'bin'}:{os.environ['PATH']}", "TZ": "UTC", "SPARK_LOCAL_IP": "127.0.0.1"}
    return kept | own | {"AWS_EC2_METADATA_DISABLED": "true"}


@functools.cache
def install(name="requirements.txt", venv=VENV):
    """The lock keeps pytest's workers from installing the same packages."""
    wanted, installed = (HERE / name).read_text(), venv / name
    venv.parent.mkdir(parents=True, exist_ok=True)
    with open(venv.with_suffix(".lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (venv / f"bin/python{sysconfig.get_python_version()}").exists():
            subprocess.run([sys.executable, "-m", "venv", "--clear", "--without-pip", venv], check=True)
        if installed.exists() and installed.read_text() == wanted:
            return
        pip = [sys.executable, "-m", "pip", "--python", venv, "install"]
        pip += ["--quiet", "--disable-pip-version-check", "--no-compile", "--requirement", HERE / name]
        subprocess.run(["bash", "-ec", '. scripts/requirements.sh; again "$@"', "-", *pip], cwd=ROOT, check=True)
        if venv == VENV:
            extensions = "from duckdb_extensions import import_extension as add; add('httpfs'); add('avro'); add('iceberg')"
            subprocess.run([VENV / "bin/python", "-c", extensions], env=environment(), check=True)
            (VENV / ".duckdbrc").write_text("SET autoinstall_known_extensions = false;\n")
        installed.write_text(wanted)


def spark_class_path():
    folder, jars = java.FOLDER / "iceberg", []
    for artifact in SPARK_JARS:
        jars.append(folder / ("-".join(artifact.split(":")[1:]) + ".jar"))
        if not jars[-1].exists():
            copy = ["dependency:copy", f"-Dartifact={artifact}", f"-DoutputDirectory={folder}"]
            java.install("again", "mvn", "--batch-mode", "--quiet", "--file", java.BROKER_POM, *copy)
    return ":".join(map(str, jars))


class EngineError(Exception):
    pass


class Engine:
    """A process of reader.py, which ends with the `with` block."""

    def __init__(self, name):
        self.name = name
        install()
        if name == OLD:
            install("requirements-old.txt", OLD_VENV)
        elif name not in FAST:
            install("requirements-slow.txt")

    def __enter__(self):
        self._folder = tempfile.TemporaryDirectory(prefix="ottla-engine-")
        variables = environment() | ({"SPARK_JARS": spark_class_path()} if self.name == "spark" else {})
        command = [(OLD_VENV if self.name == OLD else VENV) / "bin/python", HERE / "reader.py", self.name]
        # ClickHouse opens local files only below its working directory, and the clusters' stores are temporary folders.
        folder = tempfile.gettempdir() if self.name == "chdb" else self._folder.name
        self._process = subprocess.Popen(command, cwd=folder, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        return self

    def __exit__(self, *_):
        with self._folder, self._process:
            self._process.kill()

    def rows(self, **query):
        print(json.dumps(query), file=self._process.stdin, flush=True)
        response = json.loads(self._process.stdout.readline() or '{"error": "the process has ended"}')
        if "error" in response:
            raise EngineError(f"{self.name}: {response['error']}")
        return response["rows"]


if __name__ == "__main__":
    install()
