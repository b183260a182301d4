"""Clients with certificates, and without, at a cluster that asks for them."""

import asyncio
import contextlib
import os
import socket
import ssl
import subprocess
import unittest
import unittest.mock
from pathlib import Path

import java_tools
from aiokafka import AIOKafkaProducer
from cluster import PATIENCE, QUIET
from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from kafka import KafkaConsumer, KafkaProducer
from own_cluster import QUICK_GROUPS, OwnCluster

_TOPIC = "t"
# Found nowhere else, so that it can be looked for.
_PASSWORD = "Geheimnis-4711"


def _run(*command: str | Path, text: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [str(word) for word in command], input=text, capture_output=True, text=True, timeout=PATIENCE, check=False
    )


class TlsTest(unittest.TestCase):
    cluster: OwnCluster
    ca: Path
    admin: Path

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = OwnCluster(brokers=1, controllers=1, settings=QUICK_GROUPS, secure=True)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()
        folder = cls.cluster.data / "certificates"
        cls.ca, cls.admin = folder / "ca.pem", folder / "admin.pem"
        client = AdminClient(cls._librdkafka())
        client.create_topics([NewTopic(_TOPIC, 1, 1)])[_TOPIC].result(PATIENCE)

    @classmethod
    def _librdkafka(cls) -> dict[str, str | int]:
        return {
            "bootstrap.servers": cls.cluster.bootstrap,
            "security.protocol": "SSL",
            "ssl.ca.location": str(cls.ca),
            "ssl.certificate.location": str(cls.admin),
            "ssl.key.location": str(cls.admin),
        }

    def test_librdkafka(self) -> None:
        producer = Producer(self._librdkafka())
        failures: list[object] = []
        producer.produce(_TOPIC, b"librdkafka", on_delivery=lambda error, _: error and failures.append(error))
        self.assertEqual((producer.flush(PATIENCE), failures), (0, []))
        consumer = Consumer({**self._librdkafka(), "group.id": "librdkafka", "auto.offset.reset": "earliest"})
        self.addCleanup(consumer.close)
        consumer.subscribe([_TOPIC])
        message = consumer.poll(PATIENCE)
        self.assertIsNotNone(message)
        self.assertIsNone(message.error())

    def test_librdkafka_without_a_certificate(self) -> None:
        settings = self._librdkafka()
        del settings["ssl.certificate.location"], settings["ssl.key.location"]
        client = AdminClient({**settings, "log_level": QUIET})
        with self.assertRaises(KafkaException):
            client.list_topics(timeout=5)

    def test_kafka_python(self) -> None:
        settings = {
            "bootstrap_servers": self.cluster.bootstrap,
            "security_protocol": "SSL",
            "ssl_cafile": str(self.ca),
            "ssl_certfile": str(self.admin),
            "ssl_keyfile": str(self.admin),
        }
        producer = KafkaProducer(**settings)
        self.addCleanup(producer.close)
        self.assertGreaterEqual(producer.send(_TOPIC, b"kafka-python").get(PATIENCE).offset, 0)
        consumer = KafkaConsumer(_TOPIC, auto_offset_reset="earliest", **settings)
        self.addCleanup(consumer.close)
        self.assertEqual(next(consumer).offset, 0)

    def test_aiokafka(self) -> None:
        context = ssl.create_default_context(cafile=str(self.ca))
        context.load_cert_chain(self.admin)

        async def send() -> int:
            producer = AIOKafkaProducer(
                bootstrap_servers=self.cluster.bootstrap, security_protocol="SSL", ssl_context=context
            )
            async with producer:
                return (await producer.send_and_wait(_TOPIC, b"aiokafka")).offset

        self.assertGreaterEqual(asyncio.run(send()), 0)

    def test_java(self) -> None:
        place = ("--bootstrap-server", self.cluster.bootstrap)
        config = ("--command-config", str(self.cluster.data / "certificates/admin.properties"))
        java_tools.output("kafka-topics", *place, *config, "--create", "--topic", "java")
        java_tools.output("kafka-console-producer", *place, *config, "--topic", "java", text="one\ntwo\n")
        reading = ("--topic", "java", "--from-beginning", "--max-messages", "2")
        self.assertEqual(java_tools.output("kafka-console-consumer", *place, *config, *reading), "one\ntwo\n")

    def test_ottla(self) -> None:
        config = self.cluster.data / "ottla.properties"
        config.write_text(f"security.protocol=SSL\nssl.truststore.location={self.ca}\nssl.keystore.location={self.admin}\n")
        place = ("lines", "--bootstrap-server", self.cluster.bootstrap, "--command-config", config)
        written = _run(os.environ["OTTLA_BIN"], "produce", *place, text="encrypted\n")
        self.assertEqual(written.returncode, 0, written.stderr)
        read = _run(os.environ["OTTLA_BIN"], "consume", *place, "--from-beginning", "--count", "1")
        self.assertEqual(read.stdout, "encrypted\n", read.stderr)

    def test_openssl(self) -> None:
        connect = ("openssl", "s_client", "-connect", self.cluster.bootstrap, "-CAfile", self.ca, "-verify_return_error")
        shown = ("-cert", self.admin, "-key", self.admin)
        for protocol in ("h2", "http/1.1"):
            done = _run(*connect, *shown, "-alpn", protocol)
            self.assertIn(f"ALPN protocol: {protocol}", done.stdout, done.stderr)
        self.assertIn("Protocol  : TLSv1.2", _run(*connect, *shown, "-tls1_2").stdout)
        old = _run(*connect, *shown, "-tls1_1", "-cipher", "DEFAULT:@SECLEVEL=0")
        self.assertNotEqual(old.returncode, 0)
        self.assertNotEqual(_run(*connect, "-tls1_2").returncode, 0, "without a certificate")

    def test_curl(self) -> None:
        page = f"https://{self.cluster.bootstrap}/readyz"
        curl = ("curl", "--silent", "--show-error", "--cacert", self.ca)
        for version in ("--http1.1", "--http2"):
            done = _run(*curl, version, "--cert", self.admin, page)
            self.assertEqual(done.stdout, "ready\n", done.stderr)
        self.assertNotEqual(_run(*curl, page).returncode, 0, "without a certificate")

    def test_a_client_without_tls_is_closed_and_named(self) -> None:
        host, port = self.cluster.bootstrap.split(":")
        with socket.create_connection((host, int(port)), PATIENCE) as client:
            client.sendall(b"\0\0\0\x0c\0\x12\0\0\0\0\0\1\0\2me")
            # Closed with bytes that nobody read, a connection may end with a reset.
            with contextlib.suppress(ConnectionResetError):
                self.assertEqual(client.recv(1), b"")
        log = (self.cluster.data / "logs/broker-1.log").read_text()
        self.assertIn("its security.protocol must be SSL or SASL_SSL", log)


class LoginOverTlsTest(unittest.TestCase):
    """SASL_SSL: whoever connects is whom it logs in as, and needs no certificate."""

    cluster: OwnCluster
    ca: Path
    config: Path

    @classmethod
    def setUpClass(cls) -> None:
        jaas = 'org.apache.kafka.common.security.plain.PlainLoginModule required {}="{}";'
        settings = (
            "listener.security.protocol.map=SSL:SASL_SSL,INTERNAL:SSL,CONTROLLER:SSL",
            "sasl.enabled.mechanisms=PLAIN",
            "listener.name.ssl.plain.sasl.jaas.config=" + jaas.format("user_alice", _PASSWORD),
            "super.users=User:alice",
        )
        cls.cluster = OwnCluster(brokers=1, controllers=1, settings=settings, secure=True)
        cls.addClassCleanup(cls.cluster.close)
        # Nodes say all that they ever say.
        with unittest.mock.patch.dict(os.environ, OTTLA_LOG="trace"):
            cls.cluster.start()
        cls.ca = cls.cluster.data / "certificates/ca.pem"
        cls.config = cls.cluster.data / "alice.properties"
        login = jaas.format("username", "alice").replace(";", f' password="{_PASSWORD}";')
        cls.config.write_text(
            "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nssl.truststore.type=PEM\n"
            f"ssl.truststore.location={cls.ca}\nsasl.jaas.config={login}\n"
        )

    def _librdkafka(self, password: str) -> dict[str, str | int]:
        return {
            "bootstrap.servers": self.cluster.bootstrap,
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(self.ca),
            "sasl.mechanism": "PLAIN",
            "sasl.username": "alice",
            "sasl.password": password,
            "log_level": QUIET,
        }

    def test_java_and_ottla_with_the_same_file(self) -> None:
        place = ("--bootstrap-server", self.cluster.bootstrap, "--command-config", str(self.config))
        java_tools.output("kafka-topics", *place, "--create", "--topic", "orders")
        listed = _run(os.environ["OTTLA_BIN"], "topics", "list", *place)
        self.assertIn("orders", listed.stdout, listed.stderr)

    def test_librdkafka(self) -> None:
        topics = AdminClient(self._librdkafka(_PASSWORD)).list_topics(timeout=PATIENCE)
        self.assertEqual(len(topics.brokers), 1)
        with self.assertRaises(KafkaException):
            AdminClient(self._librdkafka("wrong")).list_topics(timeout=5)

    def test_curl(self) -> None:
        curl = ("curl", "--silent", "--cacert", self.ca, "--output", "/dev/null", "--write-out", "%{http_code}")
        page = f"https://{self.cluster.bootstrap}/metrics"
        codes = [_run(*curl, *login, page).stdout for login in ((), ("-u", "alice:wrong"), ("-u", f"alice:{_PASSWORD}"))]
        self.assertEqual(codes, ["401", "401", "200"])

    def test_nobody_is_shown_the_password(self) -> None:
        place = ("--bootstrap-server", self.cluster.bootstrap, "--command-config", str(self.config))
        AdminClient(self._librdkafka(_PASSWORD)).list_topics(timeout=PATIENCE)
        broker = ("--entity-type", "brokers", "--entity-name", "1")
        described = java_tools.output("kafka-configs", *place, "--describe", "--all", *broker)
        self.assertIn("sasl.jaas.config=null sensitive=true", described)
        logs = [path.read_text() for path in (self.cluster.data / "logs").iterdir()]
        self.assertTrue(any(" TRACE " in log for log in logs))
        for text in (described, *logs):
            self.assertNotIn(_PASSWORD, text)
            self.assertNotIn("PRIVATE KEY", text)
