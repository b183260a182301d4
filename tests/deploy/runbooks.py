"""Runs the commands of docs/secure-cluster.md as they are written, while a Java application runs: runbooks.py PACKAGE.deb.

Every machine boots systemd in its own namespaces, and installs the package. The output is the transcript.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

from support import java
from support.paths import ROOT
from support.waiting import wait_for

from machines import Network, control_group
from namespaces import enter, run_isolated

PASSWORD = "secret-of-billing"


def commands(heading: str) -> str:
    """The first block of commands below a heading of the manual."""
    section = (ROOT / "docs/secure-cluster.md").read_text().split(f"# {heading}\n")[1]
    return re.findall(r"```sh\n(.*?)```", section, re.DOTALL)[0]


class Application:
    """Writes numbered records with the generated client file, and reads them back."""

    def __init__(self, work: Path, jars: str) -> None:
        self.home, self.clients = work / "application", work / "prod/clients"
        shutil.copytree(self.clients, self.home)
        file = self.home / "java.properties"
        file.write_text(file.read_text().replace('"USER"', '"billing"').replace('"PASSWORD"', f'"{PASSWORD}"'))
        source = ROOT / "tests/system/deployments/Application.java"
        command = [
            *java.JAVA,
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
            "-cp",
            f"{jars}/*",
            source,
            file,
            "orders",
            "billing",
        ]
        with (self.home / "output").open("wb") as output:
            self.process = subprocess.Popen(
                list(map(str, command)), cwd=self.home, stdin=subprocess.PIPE, stdout=output, text=True
            )

    def lines(self) -> list[str]:
        lines = (self.home / "output").read_text().split("\n")[:-1]
        errors = [line for line in lines if line.startswith("error")]
        assert not errors, errors
        return lines

    def counts(self) -> list[int]:
        """The numbers of sent, acknowledged and read records."""
        return next(
            ([int(count) for count in line.split()] for line in reversed(self.lines()) if line[0].isdigit()), [0, 0, 0]
        )

    def check(self) -> None:
        goal = self.counts()[0] + 20
        wait_for("new records", lambda: self.counts()[2] >= goal)
        print(
            "# The application has sent {}, had {} acknowledged and read {} records, with no error.".format(
                *self.counts()
            )
        )

    def take_trust_store(self) -> None:
        print("# The application gets the new ca.pem, and opens new clients.")
        shutil.copy(self.clients / "ca.pem", self.home)
        before = self.lines().count("reloaded")
        print("reload", file=self.process.stdin, flush=True)
        wait_for("new clients", lambda: self.lines().count("reloaded") > before)
        self.check()

    def finish(self) -> None:
        self.process.communicate("finish\n", timeout=120)
        assert len(set(self.counts())) == 1, self.counts()
        print(f"# All {self.counts()[0]} records that the application sent were acknowledged and read.")


class Workstation:
    def __init__(self, network: Network, package: Path) -> None:
        self.network, self.package, self.work = network, package, network.work
        subprocess.run(["dpkg-deb", "--extract", package, self.work / "package"], check=True)
        self.environment = {
            "PATH": f"{network.tools}:{self.work}/package/usr/bin:/usr/sbin:/usr/bin",
            "HOME": str(self.work),
        }
        self.counts: dict[str, int] = {}

    def new_machine(self, host: str) -> None:
        self.network.boot(host)
        self.network.install(host, self.package)
        print(
            f"# {host} has booted {self.network.run(host, 'systemctl --version').splitlines()[0]}, and installed {self.package.name}."
        )

    def run(self, line: str) -> None:
        print(f"$ {line}")
        started = time.monotonic()
        subprocess.run(
            ["bash", "-ec", line],
            cwd=self.work,
            env=self.environment,
            input=PASSWORD,
            text=True,
            check=True,
            timeout=400,
        )
        print(f"[exit status 0 after {time.monotonic() - started:.1f} s]")

    def follow(self, heading: str) -> None:
        print(f"\n## {heading}")
        block = commands(heading)
        for line in block.replace("&&\n", "&& ").splitlines():
            self.run(line)
        self.counts[heading] = len(block.splitlines())

    def processes(self, *hosts: str) -> list[str]:
        return [
            self.network.run(host, "systemctl show --property=InvocationID ottla-controller ottla-broker")
            for host in hosts
        ]

    def certificates(self) -> set[str]:
        """The certificates that the brokers present."""
        command = "openssl s_client -connect {}:9092 </dev/null 2>/dev/null | openssl x509 -noout -fingerprint"
        return {subprocess.check_output(command.format(host), shell=True, text=True) for host in self.network.running}


def scenario(workstation: Workstation, jars: str) -> None:
    network = workstation.network
    assert commands("Create the cluster") in (ROOT / "README.md").read_text(), "the README has other commands"
    for host in ("10.0.0.1", "10.0.0.2", "10.0.0.3"):
        workstation.new_machine(host)
    workstation.follow("Create the cluster")
    untouched = workstation.processes("10.0.0.1", "10.0.0.2")
    files = network.run("10.0.0.1", "cat /etc/ottla/*.properties")
    workstation.follow("Add an application")
    application = Application(network.work, jars)
    application.check()

    workstation.new_machine("10.0.0.4")
    workstation.follow("Add a machine")
    application.check()

    print("# 10.0.0.3 is cut off and killed.")
    network.switch_off("10.0.0.3")
    application.check()
    workstation.new_machine("10.0.0.5")
    workstation.follow("Replace a machine")
    workstation.run("ottla quorum status")
    application.check()
    assert network.run("10.0.0.1", "cat /etc/ottla/*.properties") == files

    earlier = workstation.certificates()
    workstation.follow("Renew the certificates")
    assert not earlier & workstation.certificates()
    application.check()

    workstation.follow("1. Trust both CAs")
    application.take_trust_store()
    workstation.follow("2. Switch to the new CA")
    workstation.follow("3. Stop trusting the old CA")
    application.take_trust_store()
    assert workstation.processes("10.0.0.1", "10.0.0.2") == untouched
    print("# No node on 10.0.0.1 or 10.0.0.2 has restarted so far.")

    print("# 10.0.0.2 is cut off and killed. It boots with an empty disk.")
    network.switch_off("10.0.0.2")
    shutil.rmtree(network.work / "10.0.0.2/disk")
    network.boot("10.0.0.2")
    workstation.follow("Replace a disk")
    application.check()

    print("# 10.0.0.5 is cut off and killed. It boots again.")
    network.switch_off("10.0.0.5")
    network.boot("10.0.0.5")
    workstation.run("ottla doctor --before-restart --wait 5m")
    application.finish()
    workstation.run(
        f"ottla consume orders --from-beginning --until end --output json | wc -l | grep -x {application.counts()[0]}"
    )
    print("\n## Commands", *(f"{count}  {heading}" for heading, count in workstation.counts.items()), sep="\n")


def main() -> int:
    work = enter()
    if work is None:
        with control_group() as group:
            return run_isolated(__file__, [os.path.abspath(sys.argv[1]), str(group), str(java.client_jars())])
    network = Network(work, Path(sys.argv[2]))
    try:
        scenario(Workstation(network, Path(sys.argv[1])), sys.argv[3])
    except BaseException:
        for host in network.running:
            print(host, network.run(host, "journalctl --no-pager --lines=40 --unit='ottla-*' || true"), sep="\n")
        raise
    return 0


if __name__ == "__main__":
    sys.exit(main())
