"""A secured cluster with handwritten files is upgraded, rotates a password and replaces its CA under a running Java application."""

import contextlib
import json
import os
import ssl
import struct
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from support import java
from support.cluster import Cluster
from support.launcher import node_settings
from support.waiting import TIMEOUT, wait_for

SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule required"
RELOADED = "new connections use the renewed certificate"
SETTINGS = {
    "inter.broker.listener.name": "INTERNAL",
    "listener.security.protocol.map": "CLIENTS:SASL_SSL,INTERNAL:SSL,CONTROLLER:SSL",
    "ssl.keystore.type": "PEM",
    "ssl.truststore.type": "PEM",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin",
    "default.replication.factor": 3,
    "sasl.enabled.mechanisms": "SCRAM-SHA-512",
    "ottla.rest.proxy.enable": "true",
}


class SecuredCluster(Cluster):
    """The nodes and files of release 0.6.0's manual, on loopback. Nodes and clients share one trust store."""

    def __init__(self, binary: str) -> None:
        super().__init__(controllers=3, binary=binary)
        self.trusted = self.root / "trusted.pem"
        self.settings |= SETTINGS | {"ssl.truststore.location": self.trusted}

    def launch(self) -> None:
        self.ottla("certificates", "create-authority", "--authority", self.root / "old")
        self.trust("old")
        self.issue_certificates("old")
        cluster_id, admin = self.ottla("random-cluster-id").stdout.strip(), "SCRAM-SHA-512=[name=admin,password=secret]"
        for node in self.controllers:
            self.ottla("format", f"--cluster-id={cluster_id}", "--config", self.config(node), "--add-scram", admin)
        self.resume()

    def config(self, node: int) -> Path:
        voters = {voter: self.internal_address(voter) for voter in self.controllers}
        internal = self.internal_address(node)
        listeners = {"CLIENTS": self.address(node), "INTERNAL": internal} if node in self.brokers else {"CONTROLLER": internal}
        key_store = {"ssl.keystore.location": self.root / f"{node}.pem"}
        return self.write_properties(str(node), node_settings(node, self.log_dirs(node), voters, listeners) | self.settings | key_store)

    def start(self, *nodes: int) -> None:
        for node in nodes:
            self.spawn(node, self.config(node))

    def is_ready(self, broker: int) -> bool:
        return self.ottla("healthcheck", "--address", self.address(broker), check=False).returncode == 0

    def trust(self, *authorities: str) -> None:
        (self.root / "next.pem").write_text("".join((self.root / name / "ca.pem").read_text() for name in authorities))
        (self.root / "next.pem").replace(self.trusted)

    def issue_certificates(self, authority: str) -> None:
        for node in self.nodes:
            issued = self.root / "next.pem"
            self.ottla("certificates", "issue", "--authority", self.root / authority, "--node", node, "--host=127.0.0.1", "--out", issued)
            issued.replace(self.root / f"{node}.pem")

    @contextlib.contextmanager
    def reloading(self) -> Iterator[None]:
        """Waits until every node has loaded the files that the block changes."""
        before = {node: self.log(node).count(RELOADED) for node in self.nodes}
        yield
        wait_for("the nodes to reload their stores", lambda: all(self.log(node).count(RELOADED) > before[node] for node in self.nodes))

    def client_file(self, user: str, password: str) -> Path:
        settings = {
            "bootstrap.servers": ",".join(map(self.address, self.brokers)),
            "security.protocol": "SASL_SSL",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self.trusted,
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.jaas.config": f'{SCRAM_MODULE} username="{user}" password="{password}";',
        }
        return self.write_properties(user, settings)

    def roll(self) -> None:
        """Restarts each node as docs/upgrade.md says."""
        for node in self.controllers + self.brokers:
            self.wait_for_doctor()
            self.stop(node)
            self.start(node)
            self.ottla("healthcheck", "--config", self.config(node), "--wait", TIMEOUT * 1000)
        self.wait_for_doctor()

    def wait_for_doctor(self) -> None:
        wait_for("`doctor --before-restart` to pass", lambda: self.ottla("doctor", "--before-restart", check=False).returncode == 0)

    def curl(self, path: str, *options: object) -> list[str]:
        login = ["--cacert", self.trusted, "--user", "billing:second"]
        return [str(word) for word in ("curl", "--silent", "--no-buffer", *login, *options, f"https://{self.address(1)}{path}")]


class Background:
    """A program whose output goes to a file."""

    def __init__(self, stack: contextlib.ExitStack, path: Path, command: list[str]) -> None:
        with path.open("wb") as output:
            self.process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, text=True))
        stack.callback(self.process.kill)
        self.path = path

    @property
    def output(self) -> str:
        return self.path.read_text(errors="replace")


class Application(Background):
    @property
    def counts(self) -> list[int]:
        """The numbers of sent, acknowledged and read records."""
        lines = [line for line in self.output.split("\n")[:-1] if line[0].isdigit()]
        return [int(count) for count in lines[-1].split()] if lines else [0, 0, 0]

    def send(self, command: str) -> None:
        print(command, file=self.process.stdin, flush=True)

    def reload(self) -> None:
        before = self.output.count("reloaded")
        self.send("reload")
        wait_for("new clients", lambda: self.output.count("reloaded") > before)

    def check(self, step: str) -> None:
        """Waits until records that are sent from now on have been read."""
        goal = self.counts[0] + 100
        wait_for(f"records after {step}", lambda: "error" in self.output or self.counts[2] >= goal)
        assert [line for line in self.output.splitlines() if line.startswith("error")] == []
        print(f"{step}: sent, acknowledged and read {self.counts}")


def replace_authority(cluster: SecuredCluster, application: Application) -> None:
    cluster.ottla("certificates", "create-authority", "--authority", cluster.root / "new")
    with cluster.reloading():
        cluster.trust("old", "new")
    application.reload()
    application.check("trusting both CAs")
    with cluster.reloading():
        cluster.issue_certificates("new")
    application.check("the new certificates")
    with cluster.reloading():
        cluster.trust("new")
    for broker in cluster.brokers:
        host, port = cluster.address(broker).split(":")
        ssl.get_server_certificate((host, int(port)), ca_certs=str(cluster.root / "new/ca.pem"))
    # Open connections would hide a wrong store.
    cluster.roll()
    application.check("removing the old CA and restarting every node")


def remove_user(cluster: SecuredCluster, stack: contextlib.ExitStack, application: Application) -> None:
    request = b"\x0a\x06orders\x1a\x00"
    (cluster.root / "fetch").write_bytes(struct.pack(">BI", 0, len(request)) + request)
    grpc_options = ["--http2", "--dump-header", "-", "-H", "Content-Type: application/grpc", "--data-binary", f"@{cluster.root}/fetch"]
    grpc = Background(stack, cluster.root / "grpc.out", cluster.curl("/ottla.v1.Records/Fetch", *grpc_options))
    wait_for("records over gRPC", lambda: len(grpc.output) > 1000)

    def post(path: str, body: object) -> str:
        options = ["-H", "Content-Type: application/vnd.kafka.v2+json", "--data", json.dumps(body), "--write-out", "\n%{http_code}"]
        return subprocess.run(cluster.curl(path, *options), check=True, capture_output=True, text=True).stdout.splitlines()[-1]

    reader = "/consumers/billing-rest/instances/reader"
    assert post("/consumers/billing-rest", {"name": "reader"}) == "200"
    assert post(f"{reader}/subscription", {"topics": ["quiet"]}) == "204"
    rest = Background(stack, cluster.root / "rest.out", cluster.curl(f"{reader}/records?timeout=60000"))
    application.check("starting the clients of gRPC and REST")
    clients = {"Kafka": application, "gRPC": grpc, "REST": rest}
    assert all(client.process.poll() is None for client in clients.values())

    cluster.ottla("users", "remove", "billing")
    removed = time.monotonic()
    for name, client in reversed(clients.items()):
        client.process.wait(TIMEOUT)
        print(f"{name} had stopped {time.monotonic() - removed:.1f} s after the removal: {client.output.splitlines()[-1]}")
    assert "SaslAuthenticationException" in application.output
    assert "grpc-status: 16" in grpc.output
    assert json.loads(rest.output) == {"error_code": 401, "message": "the user was removed"}
    assert post(f"{reader}/subscription", {"topics": ["orders"]}) == "401"


@pytest.mark.slow
@pytest.mark.kafka
@pytest.mark.release
def test_routine_changes_fail_no_record_and_a_removal_stops_every_client(monkeypatch: pytest.MonkeyPatch) -> None:
    with SecuredCluster(os.environ["OTTLA_LAST_RELEASE_BIN"]) as cluster, contextlib.ExitStack() as stack:
        monkeypatch.setenv("OTTLA_COMMAND_CONFIG", str(cluster.client_file("admin", "secret")))
        for topic in ("orders", "quiet"):
            cluster.ottla("topics", "create", topic, "--partitions", 6)
        cluster.ottla("users", "set-password", "billing", text="first")
        cluster.ottla("acls", "add", "--principal=User:billing", "--operation=read,write", "--topic=orders", "--topic=quiet")
        cluster.ottla("acls", "add", "--principal=User:billing", "--operation=read", "--group=billing", "--prefixed")
        source, properties = Path(__file__).with_name("Application.java"), cluster.client_file("billing", "first")
        application = Application(stack, cluster.root / "java.out", java.client_program(source, properties, "orders", "billing"))
        application.check("the last release")

        cluster.binary = os.environ["OTTLA_BIN"]
        cluster.roll()
        cluster.ottla("features", "upgrade")
        # Afterwards the application is connected to every broker. A new connection would need the new password.
        cluster.ottla("leaders", "elect")
        application.check("the upgrade")

        cluster.ottla("users", "set-password", "billing", text="second")
        application.check("the change of the password")
        cluster.client_file("billing", "second")
        application.reload()
        cluster.ottla("configs", "alter", "--cluster", "--set", "ottla.password.change.grace.ms=0")
        application.check("the end of the grace period")

        replace_authority(cluster, application)
        application.send("finish")
        application.process.wait(TIMEOUT)
        assert "error" not in application.output
        assert len(set(application.counts)) == 1
        print(f"at the end: sent, acknowledged and read {application.counts}")

        application = Application(stack, cluster.root / "java-2.out", java.client_program(source, properties, "orders", "billing"))
        remove_user(cluster, stack, application)
