"""SASL/GSSAPI with a real MIT KDC: librdkafka asks for mutual authentication, and by default the Java client does not."""

import os
import socket
import subprocess
import tempfile
import unittest
import unittest.mock
from pathlib import Path

import java_tools
import running
from cluster import PATIENCE, wait_until
from kdc import AES, RC4, REALM, Kdc
from own_cluster import OwnCluster

_SERVICE = "kafka/127.0.0.1"
_MODULE = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true"


class KerberosTest(unittest.TestCase):
    cluster: OwnCluster
    folder: Path
    kdc: Kdc
    keytab: Path

    @classmethod
    def setUpClass(cls) -> None:
        folder = tempfile.TemporaryDirectory()
        cls.addClassCleanup(folder.cleanup)
        cls.folder = Path(folder.name)
        cls.kdc = Kdc(cls.folder)
        cls.addClassCleanup(cls.kdc.close)
        cls.keytab = cls.folder / "broker.keytab"
        # Java looks up the name of the broker's address.
        for host in {"127.0.0.1", "localhost", socket.getnameinfo(("127.0.0.1", 0), 0)[0].lower()}:
            cls.kdc.add(f"kafka/{host}", cls.keytab)
        for user in ("alice", "Ops/tool", "carol"):
            cls.kdc.add(user, cls._keytab_of(user))
        jaas = cls.folder / "jaas.conf"
        jaas.write_text(f'KafkaServer {{ {_MODULE} keyTab="{cls.keytab}" principal="*"; }};')
        # sasl.enabled.mechanisms keeps its default.
        settings = [
            "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
            f"ottla.sasl.jaas.file={jaas}",
            "sasl.kerberos.service.name=kafka",
            "sasl.kerberos.principal.to.local.rules=RULE:[2:$1-$2](Ops-.*)/L,DEFAULT",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:alice;User:ops-tool",
        ]
        cls.cluster = OwnCluster(brokers=1, controllers=1, settings=settings)
        cls.addClassCleanup(cls.cluster.close)
        with unittest.mock.patch.dict(os.environ, cls.kdc.environment):
            cls.cluster.start()

    @classmethod
    def _keytab_of(cls, user: str) -> Path:
        return cls.folder / f"{user.replace('/', '-')}.keytab"

    def setUp(self) -> None:
        self.kdc.rotate(_SERVICE, self.keytab, AES[0])

    def _kcat_command(self, user: str, *arguments: str, cache: str = "MEMORY:", session: str = AES[0]) -> list[str]:
        """Without a `cache`, every run gets new tickets."""
        environment = [
            f"KRB5_CONFIG={self.kdc.client_config(session)}",
            f"KRB5_CLIENT_KTNAME={self._keytab_of(user)}",
            f"KRB5CCNAME={cache}",
        ]
        login = ["-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.kerberos.min.time.before.relogin=0"]
        timeout = ["-m", str(int(PATIENCE))]
        return ["env", *environment, "kcat", "-b", self.cluster.bootstrap, *login, *timeout, *arguments]

    def _output(self, command: list[str], text: str = "") -> str:
        done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=PATIENCE, check=False)
        self.assertEqual(done.returncode, 0, done.stderr + self._log())
        return done.stdout

    def _log(self) -> str:
        return (self.cluster.data / "logs/broker-1.log").read_text()

    def _assert_rejected(self, reason: str) -> None:
        # kcat ignores SIGTERM while it waits for metadata.
        self.addCleanup(running.Running(self._kcat_command("alice", "-L")).kill)
        wait_until(lambda: reason in self._log(), self._log)

    def _java(self, tool: str, option: str, *arguments: str, mutual: bool = False) -> list[str]:
        properties = self.folder / "client.properties"
        properties.write_text(
            "security.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\n"
            f'sasl.jaas.config={_MODULE} keyTab="{self._keytab_of("alice")}" principal="alice@{REALM}";\n'
            f"javax.security.sasl.server.authentication={str(mutual).lower()}\n"
        )
        jvm = [*java_tools.SHORT_LIVED, f"-Djava.security.krb5.conf={self.kdc.config}"]
        connection = ["--bootstrap-server", self.cluster.bootstrap, option, str(properties)]
        return java_tools.command(tool, *connection, *arguments, jvm=jvm)

    def test_java_produces_and_librdkafka_consumes(self) -> None:
        self._output(self._java("kafka-console-producer", "--command-config", "--topic", "t", "--sync"), "hello\n")
        self.assertEqual(self._output(self._kcat_command("Ops/tool", "-C", "-t", "t", "-c1", "-q")), "hello\n")
        self.assertIn("authorization failed", self._output(self._kcat_command("carol", "-L", "-t", "t")))

    def test_java_with_mutual_authentication(self) -> None:
        self.assertIn("Produce(0)", self._output(self._java("kafka-broker-api-versions", "--command-config", mutual=True)))

    def test_every_aes_type_works_as_soon_as_its_key_is_exported(self) -> None:
        old_ticket = self._kcat_command("alice", "-L", cache=f"FILE:{self.folder}/tickets")
        self._output(old_ticket)
        for encryption_type in AES:
            with self.subTest(encryption_type):
                self.kdc.rotate(_SERVICE, self.keytab, encryption_type)
                self.assertIn("1 brokers", self._output(self._kcat_command("alice", "-L", session=encryption_type)))
        self.assertIn("1 brokers", self._output(old_ticket))

    def test_a_damaged_keytab_leaves_the_previous_keys_in_use(self) -> None:
        self._output(self._kcat_command("alice", "-L"))
        intact = self.keytab.read_bytes()
        self.addCleanup(self.keytab.write_bytes, intact)
        self.keytab.write_bytes(intact[:-1])
        self.assertIn("1 brokers", self._output(self._kcat_command("alice", "-L")))
        wait_until(lambda: "cannot reload the keytab" in self._log(), self._log)

    def test_tokens_without_sasl_authenticate(self) -> None:
        old_client = ["-Xapi.version.request=false", "-Xbroker.version.fallback=0.10.2.0"]
        self.assertIn("1 brokers", self._output(self._kcat_command("alice", "-L", *old_client)))

    def test_a_weak_encryption_type_is_rejected(self) -> None:
        self.kdc.rotate(_SERVICE, self.keytab, RC4)
        self._assert_rejected("(RC4) is weak")
