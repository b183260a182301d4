"""Key stores and trust stores that change while a cluster runs."""

import shutil
import ssl
import subprocess
import tempfile
import unittest
from pathlib import Path

from deployments.deployment import Deployment, alter_config
from support.waiting import wait_for

BROKER, INVALID_REQUEST = 4, 42
NODES_USE_TLS = {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,INTERNAL:SSL,CONTROLLER:SSL"}
ALTER = "kafka-configs --alter --entity-type brokers --entity-name 1"


def serves(address: str, store: Path) -> bool:
    host, port = address.split(":")
    return ssl.get_server_certificate((host, int(port))) in store.read_text()


class NodeCertificates(Deployment):
    """Each node has the key store `ID.pem` beside the trust store."""

    def start(self, *nodes: int) -> None:
        for node in nodes:
            self.settings |= NODES_USE_TLS | {"ssl.keystore.type": "PEM", "ssl.truststore.type": "PEM"}
            self.settings["ssl.keystore.location"] = self.settings["ssl.truststore.location"].with_name(f"{node}.pem")
            super().start(node)

    def replace_controller(self, node: int) -> None:
        wait_for("the removal", lambda: self.ottla("quorum", "remove", node, check=False).returncode == 0)
        self.kill(node)
        identity = dict(line.split("=") for line in (self.home(node) / "meta.properties").read_text().splitlines() if "=" in line)
        shutil.rmtree(self.home(node))
        config = self.root / f"{node}.properties"
        self.ottla("format", "--config", config, f"--cluster-id={identity['cluster.id']}", "--no-initial-controllers")
        self.start(node)
        wait_for("the new voter", lambda: self.ottla("quorum", "add", self.internal_address(node), check=False).returncode == 0)


class Stores(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.folder)
        self.trust = self.authority("ca")

    def openssl(self, name: str, arguments: str) -> Path:
        """Writes `NAME.crt`, and `NAME.pem` with the key too."""
        new = f"openssl req -config /dev/null -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout {name}.key -out {name}.crt"
        subprocess.run(f"{new} {arguments}".split(), cwd=self.folder, check=True, capture_output=True)
        store = self.folder / f"{name}.pem"
        store.write_text(store.with_suffix(".key").read_text() + store.with_suffix(".crt").read_text())
        return store

    def authority(self, name: str, extension: str = "basicConstraints=CA:TRUE") -> Path:
        return self.openssl(name, f"-subj /CN={name} -addext {extension} -addext keyUsage=keyCertSign").with_suffix(".crt")

    def issue(self, name: str, issuer: str = "ca") -> Path:
        """A numeric name gives a node certificate."""
        names = "IP:127.0.0.1" + (f",URI:ottla://node/{name}" if name.isdigit() else "")
        return self.openssl(name, f"-subj /CN=node -addext subjectAltName={names} -CA {issuer}.crt -CAkey {issuer}.key")

    def test_a_client_listener_keeps_the_store_that_a_request_names(self) -> None:
        with Deployment(brokers=1) as cluster:
            store, address = self.issue("first"), f"127.0.0.1:{cluster.reserve_port()}"
            listeners = f"PLAINTEXT://{cluster.address(1)},INTERNAL://{cluster.internal_address(1)},SSL://{address}"
            settings: dict[str, object] = {"listeners": listeners, "ssl.keystore.location": store}
            cluster.restart_with(1, settings)
            cluster.wait_until_ready(1)
            key, second = "listener.name.ssl.ssl.keystore.location", self.issue("second")
            cluster.tool(f"{ALTER} --add-config {key}={self.issue('first')}")
            for value, words in ("missing", "stay in use"), (self.folder, "not a store"), (f"{second},log.retention.ms=x", "integer"):
                self.assertIn(words, cluster.tool(f"{ALTER} --add-config {key}={value}", status=1))
                self.assertTrue(serves(address, store))

            cluster.tool(f"{ALTER} --add-config {key}={second},listener.name.ssl.ssl.key.password=MARKER")
            self.assertTrue(serves(address, second))
            cluster.restart_with(1, settings)
            cluster.wait_until_ready(1)
            self.assertTrue(serves(address, second))
            described = cluster.tool("kafka-configs --describe --entity-type brokers --entity-name 1")
            self.assertIn(f"{key}={second}", described)
            self.assertNotIn("MARKER", described + cluster.log(1))
            cluster.tool(f"{ALTER} --delete-config {key}")
            self.assertTrue(serves(address, store))

            saved = cluster.home(1) / "listener-stores"
            self.assertEqual(saved.stat().st_mode & 0o077, 0)
            saved.write_text(saved.read_text()[:-4])
            cluster.restart_with(1, settings)
            cluster.expect_refusal(1, "listener-stores is damaged")

    def test_a_controller_takes_only_stores_that_fit_the_other_nodes(self) -> None:
        settings = NODES_USE_TLS | {"ssl.keystore.location": self.issue("first"), "ssl.truststore.location": self.trust}
        with Deployment(brokers=1, settings=settings) as cluster:
            address, tls = cluster.internal_address(101), ssl.create_default_context(cafile=self.trust)
            tls.verify_flags &= ~ssl.VERIFY_X509_STRICT

            def change(kind: str, store: Path) -> int | None:
                return alter_config(address, (BROKER, 101), f"listener.name.controller.ssl.{kind}.location", str(store), tls)

            second = self.issue("second")
            self.assertEqual(change("keystore", second), 0)
            self.assertEqual(change("truststore", self.authority("other")), INVALID_REQUEST)
            self.assertEqual(change("keystore", self.issue("foreign", "other")), INVALID_REQUEST)
            self.assertTrue(serves(address, second))

    def test_a_request_only_reloads_node_certificates(self) -> None:
        self.issue("1")
        self.issue("101")
        with NodeCertificates(brokers=1, settings={"ssl.truststore.location": self.trust}) as cluster:
            change = f"{ALTER} --add-config listener.name.internal.ssl.truststore.location="
            cluster.tool(f"{change}{self.trust}")
            self.assertIn("can only reload", cluster.tool(f"{change}{shutil.copy(self.trust, self.folder / 'copy')}", status=1))

    def test_a_controller_with_a_node_certificate_joins_the_quorum(self) -> None:
        for node in "1", "101", "102":
            self.issue(node)
        with NodeCertificates(brokers=1, controllers=2, settings={"ssl.truststore.location": self.trust}) as cluster:
            cluster.replace_controller(102)
            self.assertIn("Follower", cluster.tool("kafka-metadata-quorum describe --replication"))
