"""`ottla clients` names who uses a topic, to those who may know it, and disconnects them."""

import contextlib
import json
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from running import Running

from access.team import JAVA_SECURITY, PASSWORD, TeamCluster
from support.java import client_program
from support.waiting import TIMEOUT, wait_for


@pytest.fixture(scope="module")
def team() -> Iterator[TeamCluster]:
    with TeamCluster(brokers=2) as cluster:
        cluster.add_acl("User:alice", "all", "--topic=*")
        yield cluster


def client(team: TeamCluster, client_id: str, user: str = "alice") -> dict:
    return team.client() | {"sasl.username": user, "client.id": client_id, "log_level": 0}


def write(team: TeamCluster, client_id: str, *topics: str, user: str = "alice") -> None:
    producer = Producer(client(team, client_id, user))
    for topic in topics:
        for partition in range(2):
            producer.produce(topic, b"x" * 10_000, partition=partition)
    producer.flush(TIMEOUT)


def create(team: TeamCluster, *topics: str) -> None:
    for topic in topics:
        team.ottla("topics", "create", topic, "--partitions=2", "--replication-factor=1")


def test_a_finished_job_a_reader_without_a_group_and_an_http_writer_are_named(team: TeamCluster) -> None:
    create(team, "orders")
    team.add_acl("User:bob", "describe", "--topic=orders")
    write(team, "nightly", "orders")
    write(team, "denied", "orders", user="bob")
    posted = team.http(team.token("alice"), "POST", "/api/ottla.v1.Records/Produce", {"topic": "orders", "records": [{"value": "eA=="}]})
    assert posted.ok, posted.text
    with contextlib.closing(Consumer(client(team, "cache") | {"group.id": "unused", "enable.auto.commit": False})) as cache:
        cache.assign([TopicPartition("orders", partition, OFFSET_BEGINNING) for partition in range(2)])
        assert len(cache.consume(3, TIMEOUT)) == 3
        wait_for("the job's end", lambda: team.rows("clients", "--client-id=nightly")[0]["connections"] == 0)
        rows = {row["client"].partition("/")[0]: row for row in team.rows("clients", "--topic=orders")}
        assert {name: row["user"] for name, row in rows.items()} == dict.fromkeys(["nightly", "cache", "ottla-console"], "alice")
        assert 20_000 < rows["nightly"]["topics"][0]["bytes_in"] < 20_300 < rows["cache"]["topics"][0]["bytes_out"] + 300
        assert rows["cache"]["software"].startswith("confluent-kafka-python") and rows["cache"]["written_seconds_ago"] is None
        assert [row["user"] for row in team.rows("clients", "--topic=orders", "--by=user")] == ["alice"]
        for shown in (team.ottla("topics", "describe", "orders").stdout, team.ottla("topics", "delete", "orders").stderr):
            writers, readers = (next(line for line in shown.splitlines() if label in line) for label in ("Writers", "Readers"))
            assert "nightly of alice on 127.0.0.1" in writers and "cache of alice" in readers and "cache" not in writers
    assert "does not exist" in team.ottla("clients", "--topic=orders", check=False).stderr


def test_a_user_sees_only_what_its_acls_allow(team: TeamCluster) -> None:
    create(team, "own", "secret")
    write(team, "both", "own", "secret")
    carol = team.token_login(team.token("carol"))

    def topics(*options: str) -> list[str] | None:
        result = team.run_as(carol, "clients", "--client-id=both", "--output=json", *options)
        return None if result.returncode else [used["topic"] for row in json.loads(result.stdout) for used in row["topics"]]

    team.add_acl("User:carol", "read", "--topic=own")
    assert topics("--topic=own") is None
    team.add_acl("User:carol", "delete", "--topic=own")
    assert (topics("--topic=own"), topics("--topic=secret"), topics()) == (["own"], None, None)
    team.add_acl("User:carol", "describe", "--cluster")
    assert (topics(), topics("--topic=secret")) == (["own"], None)
    assert team.run_as(carol, "clients", "disconnect", "--user=alice").returncode == 1


def test_a_busy_producer_is_disconnected_and_shown_as_throttled(team: TeamCluster) -> None:
    def connected_seconds() -> list[float]:
        listed = team.http(team.token("admin"), "POST", "/api/ottla.v1.Admin/ListClients", {"selector": {"clientId": "busy"}}).json()
        return [each["connectedSeconds"] for each in listed.get("clients", []) if each.get("topics")]

    def produce() -> int:
        producer, sent = Producer(client(team, "busy") | {"linger.ms": 0, "enable.idempotence": True}), 0
        while not stop.wait(0.002):
            producer.produce("load", b"x" * 100, partition=sent % 2)
            sent += 1
        assert producer.flush(TIMEOUT) == 0
        return sent

    create(team, "load")
    team.add_acl("User:alice", "idempotent-write", "--cluster")
    stop = threading.Event()
    with ThreadPoolExecutor() as pool, contextlib.ExitStack() as cleanup:
        sent = pool.submit(produce)
        cleanup.callback(stop.set)
        wait_for("old connections", lambda: min(connected_seconds(), default=0) > 2)
        assert "name the clients" in team.ottla("clients", "disconnect", check=False).stderr
        team.ottla("clients", "disconnect", "--client-id=busy", "--dry-run")
        before = min(connected_seconds())
        assert before > 2 and [row["client"] for row in team.rows("clients", "disconnect", "--user=alice", "--topic=load")] == ["busy"]
        wait_for("new connections", lambda: max(connected_seconds(), default=before) < before)
        team.ottla("quotas", "set", "--client=busy", "producer_byte_rate=10000")
        wait_for("the throttle", lambda: team.rows("clients", "--topic=load")[0]["throttled"])
        team.ottla("quotas", "set", "--client=busy", "producer_byte_rate=100000000")
    assert sum(row["end_offset"] for row in team.rows("topics", "describe", "load")) == sent.result()


@pytest.mark.kafka
def test_a_java_client_with_sasl_has_its_software_name(team: TeamCluster) -> None:
    create(team, "java")
    login = f'{JAVA_SECURITY}.plain.PlainLoginModule required username="admin" password="{PASSWORD}";'
    settings = [f"bootstrap.servers={team.bootstrap}", "group.id=java", "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN"]
    reader = Running(client_program(Path(__file__).parents[1] / "queues/java/SteeredConsumer.java", "java", *settings, f"sasl.jaas.config={login}"))
    try:
        (row,) = wait_for("the reader", lambda: team.rows("clients", "--topic=java"))
    finally:
        reader.kill()
    assert row["software"].startswith("apache-kafka-java 4.")
