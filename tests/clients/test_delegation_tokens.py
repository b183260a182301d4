"""Delegation tokens (KIP-48) with kafka-delegation-tokens, and Java clients that log in with them."""

import os
import tempfile
import unittest
from pathlib import Path

import java_tools
from own_cluster import OwnCluster

_SECRET = "the-secret-of-all-tokens"
_SECURITY = "org.apache.kafka.common.security"
_USERS = ("admin", "alice", "bob", "eve")


@unittest.skipUnless(os.environ.get("CLIENTS_FULL"), "only in the full form: tests/clients/run.sh --full")
class DelegationTokensTest(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        users = " ".join(f'user_{user}="password-{user}"' for user in _USERS)
        # `close` fails if a log contains one of these. The test adds its tokens' HMACs.
        self.secrets = [_SECRET]
        self.cluster = OwnCluster(
            brokers=2,
            controllers=1,
            secrets=self.secrets,
            settings=[
                "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
                "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
                f"listener.name.plaintext.plain.sasl.jaas.config={_SECURITY}.plain.PlainLoginModule required {users};",
                "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "super.users=User:admin;User:ANONYMOUS",
                f"delegation.token.secret.key={_SECRET}",
            ],
        )
        self.addCleanup(self.cluster.close)
        self.cluster.start()

    def login(self, mechanism: str, module: str) -> Path:
        path = self.folder / f"{len(list(self.folder.iterdir()))}.properties"
        jaas = f"{_SECURITY}.{module};"
        path.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.jaas.config={jaas}\n")
        return path

    def user(self, name: str) -> Path:
        return self.login("PLAIN", f'plain.PlainLoginModule required username="{name}" password="password-{name}"')

    def token(self, mechanism: str, token_id: str, hmac: str) -> Path:
        options = f'username="{token_id}" password="{hmac}" tokenauth="true"'
        return self.login(mechanism, f"scram.ScramLoginModule required {options}")

    def tool(self, login: Path, name: str, *arguments: str) -> str:
        done = java_tools.run(name, "--bootstrap-server", self.cluster.bootstrap, "--command-config", str(login), *arguments)
        return str(done.stdout + done.stderr)

    def tokens(self, login: Path, *arguments: str) -> str:
        return self.tool(login, "kafka-delegation-tokens", *arguments)

    def test_a_token_logs_in_as_its_owner_until_it_is_expired(self) -> None:
        admin, alice, bob, eve = map(self.user, _USERS)
        grant = ("--add", "--allow-principal", "User:alice", "--operation", "All", "--topic", "of-alice")
        self.tool(admin, "kafka-acls", *grant)
        create = ("--create", "--max-life-time-period", "-1")
        created = self.tokens(alice, *create, "--renewer-principal", "User:bob")
        token_id, hmac = created.strip().splitlines()[-1].split()[:2]
        self.secrets.append(hmac)

        sha_256, sha_512 = (self.token(f"SCRAM-SHA-{bits}", token_id, hmac) for bits in (256, 512))
        topic = ("kafka-topics", "--create", "--replication-factor", "2", "--topic")
        self.assertIn("Created topic", self.tool(sha_256, *topic, "of-alice"))
        self.assertIn("TopicAuthorizationException", self.tool(sha_512, *topic, "of-others"))
        self.assertIn("UnsupportedByAuthenticationException", self.tokens(sha_256, *create))

        describe = ("--describe", "--owner-principal", "User:alice")
        self.assertIn(hmac, self.tokens(bob, *describe))
        self.assertIn("Total number of tokens : 0", self.tokens(eve, *describe))
        renew = ("--renew", "--renew-time-period", "600000", "--hmac", hmac)
        self.assertIn("DelegationTokenOwnerMismatchException", self.tokens(eve, *renew))
        self.assertIn("Completed renew operation", self.tokens(bob, *renew))
        for_alice = (*create, "--owner-principal", "User:alice")
        self.assertIn("DelegationTokenAuthorizationException", self.tokens(eve, *for_alice))
        self.tool(admin, "kafka-acls", "--add", "--allow-principal", "User:eve", "--operation", "CreateTokens", "--user-principal", "*")
        self.assertIn("Created delegation token", self.tokens(eve, *for_alice))
        self.assertIn("DelegationTokenAuthorizationException", self.tokens(eve, *create, "--owner-principal", "User:admin"))

        described = self.tool(admin, "kafka-configs", "--describe", "--all", "--broker", "1")
        self.assertIn("delegation.token.secret.key=null sensitive=true", described)
        for path in self.cluster.data.glob("**/__cluster_metadata-0/*"):
            if path.is_file():
                self.assertFalse([secret for secret in self.secrets if secret.encode() in path.read_bytes()], path)

        self.assertIn("Completed expire operation", self.tokens(alice, "--expire", "--expiry-time-period", "-1", "--hmac", hmac))
        self.assertIn("SaslAuthenticationException", self.tool(sha_256, "kafka-topics", "--list"))
