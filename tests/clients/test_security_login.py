"""Clients that log in: each with every mechanism that it has, with a wrong password, and again while they work."""

import asyncio
import base64
import os
import re
import ssl
import subprocess
import tempfile
import time
import unittest
import unittest.mock
import urllib.error
import urllib.request
from pathlib import Path

import java_tools
import running
from aiokafka import AIOKafkaProducer
from aiokafka.abc import AbstractTokenProvider
from cluster import PATIENCE, QUIET, wait_until
from confluent_kafka import Consumer, KafkaError, Producer
from confluent_kafka.admin import (
    AdminClient,
    NewTopic,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from identity_provider import AUDIENCE, ISSUER, LIFETIME, IdentityProvider
from kafka import KafkaProducer
from kafka.errors import KafkaError as KafkaPythonError
from kafka.net.sasl.oauth import AbstractTokenProvider as KafkaPythonTokens
from own_cluster import QUICK_GROUPS, OwnCluster, only_full

_TOPIC = "t"
_PASSWORD = "the password, of alice"
_SCRAM = {"SCRAM-SHA-256": ScramMechanism.SCRAM_SHA_256, "SCRAM-SHA-512": ScramMechanism.SCRAM_SHA_512}
_WITH_PASSWORDS = ["PLAIN", *_SCRAM]
# How long a login holds: clients renew theirs several times in a test.
_LIFETIME_MS = 3000
_JAVA = "org.apache.kafka.common.security"
_TOKEN_URL = "sasl.oauthbearer.token.endpoint.url"
_LOGINS = re.compile(r'^ottla_logins_total\{outcome="(\w+)"\} (\d+)$', re.MULTILINE)


class LoginTest(unittest.TestCase):
    protocol = "SASL_PLAINTEXT"
    cluster: OwnCluster
    # The file of whom to trust; empty without TLS.
    ca: str
    provider: IdentityProvider
    folder: Path

    @classmethod
    def setUpClass(cls) -> None:
        folder = tempfile.TemporaryDirectory()
        cls.addClassCleanup(folder.cleanup)
        cls.folder = Path(folder.name)
        cls.provider = IdentityProvider(cls.folder)
        users = f'user_admin="secret" user_alice="{_PASSWORD}"'
        plain = "org.apache.kafka.common.security.plain.PlainLoginModule"
        secure = cls.protocol == "SASL_SSL"
        # The name of the clients' listener, and the protocol between nodes.
        kind = "SSL" if secure else "PLAINTEXT"
        cls.cluster = OwnCluster(
            brokers=1,
            controllers=1,
            secure=secure,
            secrets=[_PASSWORD, "PRIVATE KEY"],
            settings=[
                *QUICK_GROUPS,
                f"listener.security.protocol.map={kind}:{cls.protocol},INTERNAL:{kind},CONTROLLER:{kind}",
                "super.users=User:admin;User:alice",
                "ottla.sasl.oauthbearer.allowed.super.users=alice",
                f"sasl.enabled.mechanisms={','.join(_WITH_PASSWORDS)},OAUTHBEARER",
                f"listener.name.{kind.lower()}.plain.sasl.jaas.config={plain} required {users};",
                f"sasl.oauthbearer.jwks.endpoint.url=file:{cls.provider.keys}",
                f"sasl.oauthbearer.expected.issuer={ISSUER}",
                f"sasl.oauthbearer.expected.audience={AUDIENCE}",
                f"connections.max.reauth.ms={_LIFETIME_MS}",
            ],
        )
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()
        cls.ca = str(cls.cluster.data / "certificates/ca.pem") if secure else ""
        admin = AdminClient(cls._librdkafka("PLAIN", user="admin", password="secret"))
        admin.create_topics([NewTopic(_TOPIC, 1, 1)])[_TOPIC].result(PATIENCE)
        for mechanism in _SCRAM.values():
            info = ScramCredentialInfo(mechanism, 4096)
            wish = UserScramCredentialUpsertion("alice", info, _PASSWORD.encode())
            admin.alter_user_scram_credentials([wish])["alice"].result(PATIENCE)

    @classmethod
    def _connection(cls, mechanism: str) -> dict[str, object]:
        """For librdkafka."""
        return {
            "bootstrap.servers": cls.cluster.bootstrap,
            "security.protocol": cls.protocol,
            "sasl.mechanism": mechanism,
            "log_level": QUIET,
        } | ({"ssl.ca.location": cls.ca} if cls.ca else {})

    @classmethod
    def _librdkafka(cls, mechanism: str, user: str = "alice", password: str = _PASSWORD) -> dict[str, object]:
        return cls._connection(mechanism) | {"sasl.username": user, "sasl.password": password}

    def _tokens(self) -> dict[str, object]:
        """librdkafka asks for a token whenever it needs another one."""
        return self._connection("OAUTHBEARER") | {"oauth_cb": lambda _: (self.provider.token("alice"), time.time() + LIFETIME)}

    def _java_login(self, mechanism: str, password: str = _PASSWORD) -> dict[str, str]:
        """For Kafka's tools, and for ours."""
        login = {"security.protocol": self.protocol, "sasl.mechanism": mechanism}
        login |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.ca} if self.ca else {}
        if mechanism == "OAUTHBEARER":
            (self.folder / "token").write_text(self.provider.token("alice"))
            return login | {
                "sasl.jaas.config": f"{_JAVA}.oauthbearer.OAuthBearerLoginModule required;",
                "sasl.login.callback.handler.class": f"{_JAVA}.oauthbearer.OAuthBearerLoginCallbackHandler",
                _TOKEN_URL: f"file:{self.folder}/token",
            }
        module = "plain.PlainLoginModule" if mechanism == "PLAIN" else "scram.ScramLoginModule"
        return login | {"sasl.jaas.config": f'{_JAVA}.{module} required username="alice" password="{password}";'}

    def _tls(self) -> ssl.SSLContext | None:
        return ssl.create_default_context(cafile=self.ca) if self.ca else None

    def _page(self, path: str, login: str) -> str:
        authorization = base64.b64encode(login.encode()).decode()
        request = urllib.request.Request(f"{'https' if self.ca else 'http'}://{self.cluster.bootstrap}{path}")
        request.add_header("Authorization", f"Basic {authorization}")
        with urllib.request.urlopen(request, timeout=PATIENCE, context=self._tls()) as answer:
            return answer.read().decode()

    def _logins(self) -> int:
        found = dict(_LOGINS.findall(self._page("/metrics", "admin:secret")))
        return int(found.get("succeeded", 0))

    def test_librdkafka(self) -> None:
        logins = {mechanism: self._librdkafka(mechanism) for mechanism in _WITH_PASSWORDS}
        for mechanism, settings in {**logins, "OAUTHBEARER": self._tokens()}.items():
            with self.subTest(mechanism):
                failures: list[object] = []
                producer = Producer(settings)
                producer.produce(
                    _TOPIC,
                    b"librdkafka",
                    on_delivery=lambda error, _, failures=failures: error and failures.append(error),
                )
                self.assertEqual((producer.flush(PATIENCE), failures), (0, []))
                consumer = Consumer({**settings, "group.id": f"g-{mechanism}", "auto.offset.reset": "earliest"})
                consumer.subscribe([_TOPIC])
                message = consumer.poll(PATIENCE)
                consumer.close()
                self.assertIsNotNone(message)
                self.assertIsNone(message.error())

    def test_librdkafka_with_a_wrong_password(self) -> None:
        for mechanism in _WITH_PASSWORDS:
            with self.subTest(mechanism):
                errors: list[KafkaError] = []
                settings = self._librdkafka(mechanism, password="wrong")
                client = AdminClient({**settings, "error_cb": errors.append})

                def refused(client: AdminClient = client, errors: list[KafkaError] = errors) -> bool:
                    client.poll(0.1)
                    return any(error.code() == KafkaError._AUTHENTICATION for error in errors)

                wait_until(refused, lambda errors=errors: f"not refused: {errors}")

    def test_kafka_python(self) -> None:
        provider = self.provider

        class Tokens(KafkaPythonTokens):
            def token(self) -> str:
                return provider.token("alice")

        for mechanism in [*_WITH_PASSWORDS, "OAUTHBEARER"]:
            with self.subTest(mechanism):
                settings = {
                    "bootstrap_servers": self.cluster.bootstrap,
                    "security_protocol": self.protocol,
                    "ssl_context": self._tls(),
                    "sasl_mechanism": mechanism,
                }
                if mechanism == "OAUTHBEARER":
                    KafkaProducer(**settings, sasl_oauth_token_provider=Tokens()).close()
                    continue
                login = {"sasl_plain_username": "alice", "sasl_plain_password": _PASSWORD}
                producer = KafkaProducer(**settings, **login)
                producer.send(_TOPIC, b"kafka-python").get(PATIENCE)
                producer.close()
                # It retries until its timeout.
                if mechanism == "PLAIN":
                    with self.assertRaisesRegex(KafkaPythonError, "KafkaTimeoutError"):
                        KafkaProducer(**settings, **{**login, "sasl_plain_password": "wrong"}, bootstrap_timeout_ms=5000).close()

    def test_aiokafka(self) -> None:
        provider = self.provider

        class Tokens(AbstractTokenProvider):
            async def token(self) -> str:
                return provider.token("alice")

        async def produce(mechanism: str) -> None:
            login = {"sasl_plain_username": "alice", "sasl_plain_password": _PASSWORD}
            if mechanism == "OAUTHBEARER":
                login = {"sasl_oauth_token_provider": Tokens()}
            producer = AIOKafkaProducer(
                bootstrap_servers=self.cluster.bootstrap,
                security_protocol=self.protocol,
                ssl_context=self._tls(),
                sasl_mechanism=mechanism,
                **login,
            )
            await producer.start()
            try:
                await producer.send_and_wait(_TOPIC, b"aiokafka")
            finally:
                await producer.stop()

        for mechanism in [*_WITH_PASSWORDS, "OAUTHBEARER"]:
            with self.subTest(mechanism):
                asyncio.run(produce(mechanism))

    def test_kcat(self) -> None:
        """Its librdkafka is older than 2.6.1, and repeats its nonce in SCRAM."""
        for mechanism in _WITH_PASSWORDS:
            with self.subTest(mechanism):
                login = {name: value for name, value in self._librdkafka(mechanism).items() if name.startswith("s")}
                settings = [word for name, value in login.items() for word in ("-X", f"{name}={value}")]
                command = ["kcat", "-b", self.cluster.bootstrap, *settings, "-P", "-t", _TOPIC]
                subprocess.run(command, input="kcat", text=True, check=True, timeout=PATIENCE)

    def _franz_go(self, mechanism: str, secret: str) -> running.Running:
        """Writes until its input ends, and then says how many records those were."""
        if "FRANZ_GO" not in os.environ:
            self.skipTest("Go is missing")
        told = {"bootstrap": self.cluster.bootstrap, "topic": _TOPIC, "mechanism": mechanism, "ca": self.ca}
        words = [f"{name}={value}" for name, value in {**told, "user": "alice", "secret": secret}.items()]
        return running.Running([os.environ["FRANZ_GO"], "login", *words])

    def test_franz_go(self) -> None:
        secrets = dict.fromkeys(_WITH_PASSWORDS, _PASSWORD)
        for mechanism, secret in {**secrets, "OAUTHBEARER": self.provider.token("alice")}.items():
            with self.subTest(mechanism):
                client = self._franz_go(mechanism, secret)
                client.tell("")
                wait_until(client.has_ended, "it does not end")
                client.kill()
                self.assertEqual((len(client.lines), client.log), (1, []))
                client = self._franz_go(mechanism, "wrong")
                wait_until(client.has_ended, "it does not take no for an answer")
                client.kill()
                self.assertEqual(client.lines, [])
                # A refused token is answered before the error is, and that is enough for it.
                self.assertRegex(" ".join(client.log), "SASL_AUTHENTICATION_FAILED|unexpected data in oauth response")

    def _place(self, settings: dict[str, str]) -> list[str]:
        config = self.folder / "client.properties"
        config.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        return ["--bootstrap-server", self.cluster.bootstrap, "--command-config", str(config)]

    def _java(self, tool: str, settings: dict[str, str], *arguments: str) -> tuple[int, str]:
        done = java_tools.run(tool, *self._place(settings), *arguments)
        return done.returncode, done.stdout + done.stderr

    def _ottla(self, settings: dict[str, str], *arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
        command = [os.environ["OTTLA_BIN"], *arguments, *self._place(settings)]
        return subprocess.run(command, input=text, capture_output=True, text=True, timeout=PATIENCE, check=False)

    def test_ottla(self) -> None:
        """Topics over gRPC, records by Kafka's protocol."""
        for mechanism in [*_WITH_PASSWORDS, "OAUTHBEARER"]:
            with self.subTest(mechanism):
                login = self._java_login(mechanism)
                for command in (("topics", "create", mechanism), ("produce", mechanism)):
                    done = self._ottla(login, *command, text="a line\n")
                    self.assertEqual(done.returncode, 0, done.stderr)
                read = self._ottla(login, "consume", mechanism, "--from-beginning", "--count", "1")
                self.assertEqual(read.stdout, "a line\n", read.stderr)

    def test_ottla_with_a_wrong_password(self) -> None:
        for command in (("topics", "list"), ("produce", _TOPIC), ("consume", _TOPIC)):
            with self.subTest(command):
                done = self._ottla(self._java_login("SCRAM-SHA-256", "wrong"), *command, text="a line\n")
                self.assertNotEqual(done.returncode, 0)
                self.assertRegex(done.stderr, "(?i)authenticat|login|password")

    def test_java_with_a_token(self) -> None:
        login = self._java_login("OAUTHBEARER")
        allowed = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={login[_TOKEN_URL]}"
        with unittest.mock.patch.dict(os.environ, JDK_JAVA_OPTIONS=allowed):
            code, said = self._java("kafka-topics", login, "--list")
        self.assertEqual(code, 0, said)
        self.assertIn(_TOPIC, said.splitlines())

    @only_full
    def test_java(self) -> None:
        for mechanism in _WITH_PASSWORDS:
            with self.subTest(mechanism):
                code, said = self._java("kafka-topics", self._java_login(mechanism, _PASSWORD), "--list")
                self.assertEqual((code, said.strip().splitlines()[-1]), (0, _TOPIC), said)
                code, said = self._java("kafka-topics", self._java_login(mechanism, "wrong"), "--list")
                self.assertNotEqual(code, 0)
                # At once, instead of trying until its time is up.
                self.assertIn("SaslAuthenticationException", said)

    def test_logins_are_renewed_while_clients_work(self) -> None:
        """Sends for several lifetimes; every record arrives, and no connection breaks."""
        errors: list[object] = []

        def report(error: object, _: object = None) -> None:
            if error:
                errors.append(error)

        franz_go = self._franz_go("SCRAM-SHA-256", _PASSWORD) if "FRANZ_GO" in os.environ else None
        settings = [self._librdkafka("SCRAM-SHA-512"), self._librdkafka("PLAIN"), self._tokens()]
        producers = [Producer({**one, "error_cb": report, "linger.ms": 0}) for one in settings]
        # The Java client keeps the responses that arrive during a renewal, and handles one for each later event of the socket.
        # With more requests in flight, its last ones would time out if it stopped sending just then.
        java = java_tools.Running(
            "kafka-verifiable-producer",
            "--bootstrap-server", self.cluster.bootstrap, "--topic", _TOPIC, "--throughput", "100",
            config=self._java_login("SCRAM-SHA-256", _PASSWORD) | {"max.in.flight.requests.per.connection": "2"},
        )  # fmt: skip
        before = self._logins()

        def send(producers: list[Producer] = producers) -> None:
            for producer in producers:
                producer.produce(_TOPIC, b"again", on_delivery=report)
                producer.poll(0)

        def is_renewed() -> bool:
            send()
            has_java_sent = any("producer_send_success" in line for line in java.lines)
            # Five clients with two connections each, which they make at first, and renew twice.
            return self._logins() - before >= (5 if franz_go else 4) * 2 * 3 and has_java_sent

        wait_until(is_renewed, "logins are not renewed")
        self.assertEqual([producer.flush(PATIENCE) for producer in producers], [0] * len(producers))
        self.assertTrue(java.end(), java.log)
        if franz_go:
            self.assertFalse(franz_go.has_ended(), franz_go.log)
            franz_go.tell("")
            wait_until(franz_go.has_ended, "franz-go does not end")
            franz_go.kill()
            self.assertEqual(franz_go.log, [])
        self.assertEqual(errors, [])
        failed = [line for line in java.lines if "producer_send_error" in line]
        self.assertEqual(failed, [])

    def test_pages_ask_for_the_same_login(self) -> None:
        self.assertIn("ottla_logins_total", self._page("/metrics", "admin:secret"))
        with self.assertRaises(urllib.error.HTTPError) as refused:
            self._page("/metrics", "admin:wrong")
        self.assertEqual(refused.exception.code, 401)

    def test_secrets_are_written_down_nowhere(self) -> None:
        """Not in the log that tells everything, and not where configurations are shown."""
        token = self.provider.token("alice")
        self._franz_go("OAUTHBEARER", token).end()
        self._page("/livez", f"alice:{_PASSWORD}")
        self._page("/metrics", f"alice:{_PASSWORD}")
        login = base64.b64encode(f"alice:{_PASSWORD}".encode()).decode()
        _, shown = self._java(
            "kafka-configs", self._java_login("PLAIN", _PASSWORD), "--describe", "--all", "--entity-type", "brokers",
            "--entity-name", "1",
        )  # fmt: skip
        self.assertIn("sasl.enabled.mechanisms", shown)
        logs = [path.read_text(errors="replace") for path in (self.cluster.data / "logs").iterdir()]
        self.assertIn("TRACE", "".join(logs))
        for secret in (_PASSWORD, login, token, token.rsplit(".", 1)[1]):
            for text in [shown, *logs]:
                found = text.find(secret)
                self.assertEqual(found, -1, text[max(found - 300, 0) : found + 100])


@only_full
class LoginOverTlsTest(LoginTest):
    """All of it again, at a listener that has a certificate."""

    protocol = "SASL_SSL"
