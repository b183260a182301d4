"""What the commands that take access away do to open connections, and what they leave alone."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, Producer

from support.site import Site, retry_until

SETTINGS = {"sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512"}
GRACE = "ottla.password.change.grace.ms"


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with Site(SETTINGS | {GRACE: 0}, users=["unused"]) as started:
        started.create("orders")
        yield started


class Client:
    """A producer that notes its connection errors."""

    def __init__(self, site: Site, user: str) -> None:
        self.errors: list[int] = []
        site.ottla("acls", "add", f"--principal=User:{user}", "--operation=write", "--topic=orders")
        settings = {"sasl.mechanism": "SCRAM-SHA-256", "error_cb": lambda error: self.errors.append(error.code())}
        self.producer = Producer(site.client(user) | settings)
        self.write()

    def write(self) -> None:
        results: list[KafkaError | None] = []
        self.producer.produce("orders", b"value", on_delivery=lambda error, _: results.append(error))
        retry_until("a write", lambda: self.producer.flush(0.1) == 0 or self.is_refused())
        assert results == [None]

    def is_refused(self) -> bool:
        self.producer.poll(0)
        return KafkaError._AUTHENTICATION in self.errors

    def wait_until_refused(self) -> None:
        retry_until("a refused login", lambda: self.producer.produce("orders", b"value") or self.is_refused())
        self.producer.purge()


def set_password(site: Site, user: str, password: str, *options: str) -> None:
    (site.root / "password").write_text(password)
    site.ottla("users", "set-password", user, "--password-file", site.root / "password", *options)


def acls_of(site: Site, user: str) -> list[tuple[str, str, str]]:
    rows = json.loads(site.ottla("acls", "list", f"--principal=User:{user}", "--output=json"))
    return sorted((row["permission"], row["operation"], row["name"]) for row in rows)


def test_only_another_password_ends_a_connection(site: Site, tmp_path: Path) -> None:
    set_password(site, "app", "app")
    client = Client(site, "app")
    set_password(site, "app", "app")
    (tmp_path / "users.yaml").write_text(f"users: [{{name: app, passwordFile: {site.root / 'password'}}}]")
    site.ottla("apply", "-f", tmp_path / "users.yaml")
    # This removes the client's mechanism, so it could not log in again.
    set_password(site, "app", "app", "--mechanism=SCRAM-SHA-512")
    client.write()
    assert "the login of" not in site.log(1)

    set_password(site, "app", "other")
    client.wait_until_refused()


def test_what_leaves_the_applied_files_is_revoked(site: Site, tmp_path: Path) -> None:
    previous, declared = tmp_path / "previous", tmp_path / "declared.yaml"
    previous.mkdir()
    (tmp_path / "password").write_text("leaver")
    acl = "{principal: 'User:leaver', resourceType: topic, name: orders, operations: [read]}"
    declared.write_text(f"users: [{{name: leaver, passwordFile: password}}]\nacls: [{acl}]")
    site.ottla("apply", "-f", declared, "--previous", previous)
    set_password(site, "leaver", "leaver")
    client = Client(site, "leaver")

    declared.replace(previous / declared.name)
    declared.write_text("topics: []")
    site.ottla("apply", "-f", declared, "--previous", previous)
    client.wait_until_refused()
    assert acls_of(site, "leaver") == [("ALLOW", "WRITE", "orders")]


def test_acls_remove_takes_the_options_of_add(site: Site) -> None:
    options = ["--principal=User:team", "--operation=write,describe-configs", "--topic=a.", "--topic=b.", "--prefixed"]
    site.ottla("acls", "add", *options)
    allowed = acls_of(site, "team")
    site.ottla("acls", "add", *options, "--deny")
    assert "add --allow, --deny or both" in site.ottla("acls", "remove", *options, succeeds=False)
    assert "empty value" in site.ottla("acls", "remove", "--principal=User:team", "--topic=", "--allow", succeeds=False)
    site.ottla("acls", "remove", *options, "--deny")
    assert acls_of(site, "team") == allowed
    site.ottla("acls", "remove", *options)
    assert acls_of(site, "team") == []


def test_a_misspelt_principal_fails_beside_one_that_matches(site: Site) -> None:
    site.ottla("acls", "add", "--principal=User:ann", "--principal=User:bob", "--operation=read", "--topic=orders")
    output = site.ottla("acls", "remove", "--principal=User:ann", "--principal=User:bbo", "--topic=orders", succeeds=False)
    assert 'no ACL matched principal "User:bbo":' in output
    assert (acls_of(site, "ann"), acls_of(site, "bob")) == ([], [("ALLOW", "READ", "orders")])


def test_a_removal_fails_if_the_file_still_admits_the_user() -> None:
    with Site({"sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512"}, users=["eve"]) as site:
        set_password(site, "eve", "eve")
        assert "can still log in to listener SASL" in site.ottla("users", "remove", "eve", succeeds=False)
        assert "eve" not in site.ottla("users", "list")


def test_the_doctor_examines_a_stopped_cluster_despite_a_stored_login(site: Site, tmp_path: Path) -> None:
    address = f"127.0.0.1:{site.reserve_port()}"
    login = {
        "cluster": {"servers": [address], "tls": False},
        "client": {"issuer": f"https://{address}", "id": "ottla", "scope": "openid", "token_endpoint": f"https://{address}/token"},
        "tokens": {"access": "token", "renew_at_ms": 2**62, "expires_at_ms": 2**62},
    }
    (tmp_path / "ottla/logins").mkdir(parents=True)
    (tmp_path / "ottla/logins/login.json").write_text(json.dumps(login))

    def run(*arguments: str) -> subprocess.CompletedProcess[str]:
        command = [site.binary, *arguments, f"--bootstrap-server={address}"]
        return subprocess.run(command, env={"XDG_CONFIG_HOME": str(tmp_path)}, capture_output=True, text=True, check=False)

    assert "cannot check that the stored login is for this cluster" in run("topics", "list").stderr
    assert address in str(json.loads(run("doctor", "--json", "--interval=1").stdout))
