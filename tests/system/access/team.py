"""A cluster with ACLs, whose clients log in with a password or with a token of a local issuer."""

import subprocess
import time
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import requests
from identity_provider import AUDIENCE, ISSUER, LIFETIME, IdentityProvider

from support.cluster import Cluster
from support.waiting import TIMEOUT

CLAIM_KEY = "ottla.acl.groups.claim"
PASSWORD = "secret"
JAVA_SECURITY = "org.apache.kafka.common.security"
USERS = " ".join(f'user_{name}="{PASSWORD}"' for name in ("admin", "alice", "bob"))
SETTINGS = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,OAUTHBEARER",
    "listener.name.plaintext.plain.sasl.jaas.config": f"{JAVA_SECURITY}.plain.PlainLoginModule required {USERS};",
    "sasl.oauthbearer.expected.issuer": ISSUER,
    "sasl.oauthbearer.expected.audience": AUDIENCE,
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin;User:ANONYMOUS",
    "ottla.sasl.oauthbearer.allowed.super.users": "admin",
    "delegation.token.secret.key": "the key of a test",
    "auto.create.topics.enable": "false",
    # A busy machine must not move a leader or a coordinator.
    "broker.session.timeout.ms": 60000,
}
ADMIN = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": PASSWORD}


class TeamCluster(Cluster):
    """`ottla` and `rows` run as the super user admin. The single Kafka requests of `Cluster` do not log in, so they fail here."""

    def __init__(self, brokers: int = 1, settings: Mapping[str, object] | None = None, binary: str | None = None) -> None:
        super().__init__(brokers=brokers, binary=binary)
        self.provider = IdentityProvider(self.root)
        self.settings |= {
            **SETTINGS,
            "sasl.oauthbearer.jwks.endpoint.url": f"file:{self.provider.keys}",
            "offsets.topic.replication.factor": brokers,
            "transaction.state.log.replication.factor": brokers,
            **(settings or {}),
        }
        self.admin_login = self.password_login("admin")

    def token(self, user: str, **claims: object) -> str:
        """For example `token("alice", groups=["payments"])`."""
        return self.provider.token(user, **claims)

    def set_claim(self, claim: str = "groups") -> None:
        self.ottla("configs", "alter", "--cluster", "--set", f"{CLAIM_KEY}={claim}")

    def add_acl(self, principal: str, operation: str, *resource: str) -> None:
        self.ottla("acls", "add", "--principal", principal, "--operation", operation, *resource)

    def password_login(self, user: str) -> Path:
        return self.write_properties(user, ADMIN | {"sasl.username": user})

    def token_login(self, token: str) -> Path:
        """A file for `--command-config` and for Java clients. The token is beside it, with the suffix `.token`."""
        file = self.root / f"{uuid.uuid4().hex}.token"
        file.write_text(token)
        settings = {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "OAUTHBEARER",
            "sasl.jaas.config": f"{JAVA_SECURITY}.oauthbearer.OAuthBearerLoginModule required;",
            "sasl.login.callback.handler.class": f"{JAVA_SECURITY}.oauthbearer.OAuthBearerLoginCallbackHandler",
            "sasl.oauthbearer.token.endpoint.url": f"file:{file}",
        }
        return self.write_properties(file.stem, settings)

    def run(self, arguments: Sequence[object], bootstrap: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return super().run([*arguments, "--command-config", self.admin_login] if bootstrap else arguments, bootstrap, text)

    def run_as(self, login: Path, *arguments: object, text: str = "") -> subprocess.CompletedProcess[str]:
        """Runs a command, whatever its exit code."""
        return super().run([*arguments, "--command-config", login], self.bootstrap, text)

    def client(self, token: str | None = None) -> dict[str, Any]:
        """The settings of librdkafka, for admin if there is no token."""
        bearer = {"sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: (token, time.time() + LIFETIME)}
        return {"bootstrap.servers": self.bootstrap, "security.protocol": "SASL_PLAINTEXT", **(bearer if token else ADMIN)}

    def http(self, token: str, method: str, path: str, body: object = None, broker: int = 1, media_type: str = "application/json") -> requests.Response:
        headers = {"Authorization": f"Bearer {token}", "Content-Type": media_type, "Ottla-Console": "1"}
        return requests.request(method, f"http://{self.address(broker)}{path}", json=body, headers=headers, timeout=TIMEOUT)
