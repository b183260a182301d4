"""A JVM that runs Kafka's test methods one at a time, in namespaces of its own."""

import json
import os
import select
import shutil
import subprocess
from pathlib import Path

JAVA = [
    "java", "-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-XX:-PrintWarnings",
    "--add-opens=java.security.jgss/sun.security.krb5=ALL-UNNAMED",
]
# Some of Kafka's tests connect to arbitrary addresses, so the network has only loopback. The nodes end with the JVM, which is the
# first process of its namespace. Their data is in memory.
ISOLATED = [
    "unshare", "--map-root-user", "--net", "--uts", "--pid", "--mount-proc", "--kill-child", "sh", "-ec",
    'ip link set lo up; hostname localhost; mount -t tmpfs data /dev/shm; cd /dev/shm; exec "$@"', "sh",
]
TIMEOUT_SECONDS = 300


class Worker:
    def __init__(self, libraries: Path) -> None:
        # Without this agent, Mockito starts another JVM to attach it.
        self.agent = next(libraries.glob("byte-buddy-agent-*.jar"))
        self.process: subprocess.Popen[str] | None = None

    def run(self, method: str, logs: Path) -> list[str | None]:
        """Returns one entry for each case of the method: None if it passed, or else the reason."""
        shutil.rmtree(logs, ignore_errors=True)
        logs.mkdir(parents=True)
        if self.process is None:
            options = [f"-Dottla.binary={Path(os.environ['OTTLA_BIN']).resolve()}", "-Djava.io.tmpdir=/dev/shm", f"-javaagent:{self.agent}"]
            self.process = subprocess.Popen([*ISOLATED, *JAVA, *options, "io.ottla.conformance.Worker"],
                                            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self.process.stdin and self.process.stdout
        print(method, logs, sep="\t", file=self.process.stdin, flush=True)
        has_responded = select.select([self.process.stdout], [], [], TIMEOUT_SECONDS)[0]
        line = self.process.stdout.readline() if has_responded else ""
        if not line.startswith("{"):
            self.close()
            return [f"The JVM exited: {line}" if has_responded else f"The test timed out after {TIMEOUT_SECONDS} s"]
        response = json.loads(line)
        if not response["is_reusable"]:
            self.close()
        return list(response["failures"])

    def close(self) -> None:
        if self.process:
            self.process.kill()
            self.process.communicate()
            self.process = None
