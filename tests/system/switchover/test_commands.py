"""What `ottla.clients.turned.away` and the commands around it do, with librdkafka and single requests."""

import json
import os
import socket
import struct
import subprocess
import time
from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer, Producer
from kafka.protocol.producer import ProduceRequest
from kafka.record.default_records import DefaultRecordBatchBuilder

from support import kafka_requests, wire
from support.site import CLIENT_LOG
from support.waiting import TIMEOUT, wait_for
from switchover.applications import WITH_HOSTS, Application
from switchover.clusters import KEY, USER, Cluster, ClusterPair, cluster_pair
from switchover.default_clients import DefaultClients
from switchover.interruption import kill_reversal_after

TURNED_AWAY = "ottla_connections_turned_away_total"


@pytest.fixture
def pair() -> Iterator[ClusterPair]:
    if subprocess.run(["sh", "-c", '"$@"', "-", *WITH_HOSTS, "/etc/hosts", "true"], check=False).returncode != 0:
        (pytest.fail if "STRICT_TESTS" in os.environ else pytest.skip)("needs user namespaces")
    with cluster_pair() as clusters:
        yield clusters


def named_hosts(cluster: Cluster) -> list[str]:
    """The brokers that the cluster names on a new connection."""
    try:
        response = wire.send(cluster.address, kafka_requests.metadata())
    except ConnectionResetError:
        return []
    return [broker.host for broker in response.brokers] if response else []


def serves_clients(cluster: Cluster) -> bool:
    return named_hosts(cluster) == list(cluster.hosts.values())


def doctor_entries(cluster: Cluster, kind: str) -> list[str]:
    """The `findings` or `notes` that name the key."""
    report = json.loads(cluster.run(["doctor", "--json"], cluster.address).stdout)
    return [entry["problem"] for entry in report[kind] if KEY in entry["problem"]]


def test_clients_move_although_their_name_changes_before_the_promotion(pair: ClusterPair) -> None:
    with Application(pair, "librdkafka") as application:
        pair.primary.create("early")
        pair.create_link()
        application.wait_for_progress(0)
        assert "producers that stay connected to the source will fail" in pair.run("reverse", "--dry-run")
        pair.run("reverse", "--move-clients", "--dry-run")
        assert (pair.primary.turned_away(), pair.standby.turned_away()) == ("false", "false")

        # Only a client that is connected at this step is redirected, and `named_hosts` has the same client id.
        with wire.Connection(pair.primary.address) as connection:
            connection.ask(kafka_requests.metadata())
            kill_reversal_after(pair, "the source makes clients wait")
        pair.point_name_at(pair.standby)
        early = Producer({"bootstrap.servers": pair.standby.address, "logger": CLIENT_LOG})
        results = []
        early.produce("early", "first", partition=0, on_delivery=lambda error, _: results.append(error))
        assert early.flush(1) == 1, "the record waits for the promotion"
        assert "point their bootstrap name at this cluster" in pair.run("reverse", "--move-clients")
        pair.swap_roles()
        application.wait_for_progress(time.monotonic())
        application.stop_and_check()
        assert early.flush(TIMEOUT) == 0 and results == [None]

    old = pair.standby
    assert named_hosts(old) == [pair.primary.hosts[1]] and old.metric(TURNED_AWAY) > 1
    assert old.log(1).count("turning Kafka clients away") in (1, 2)
    assert doctor_entries(old, "notes") and not doctor_entries(old, "findings")
    old.wait_until_ready()
    # Without the new primary, the old one closes connections, so that clients try their bootstrap servers.
    pair.primary.kill(1)
    wait_for("the old primary to notice", lambda: not named_hosts(old) and "cannot redirect Kafka clients" in old.log(1))
    consume = [old.binary, "consume", "librdkafka-plain", "--bootstrap-server", old.address]
    with subprocess.Popen(consume, stderr=subprocess.PIPE, text=True) as command:
        hint = next((line for line in command.stderr if line.startswith("ottla: ")), "")
        command.kill()
    assert KEY in hint
    # A former primary must be usable after a disaster.
    old.ottla("mirror", "failover", "dr", "--yes")
    assert serves_clients(old)


def test_clients_that_never_look_up_their_name_again_move_and_one_that_cannot_log_in_is_named(pair: ClusterPair) -> None:
    pair.primary.add_user("forgotten")
    pair.standby.ottla("users", "set-password", "forgotten", "--mechanism", "SCRAM-SHA-512", text="another password")
    pair.primary.create("t")
    login = {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512", "ssl.ca.location": str(pair.primary.authority / "ca.pem")}
    login |= {"sasl.username": "forgotten", "sasl.password": "forgotten", "client.id": "billing", "logger": CLIENT_LOG}
    forgotten = Consumer(login | {"bootstrap.servers": f"{pair.primary.hosts[1]}:{pair.primary.port}", "group.id": "billing"})
    forgotten.subscribe(["t"])
    wait_for("the consumer to join", lambda: forgotten.poll(0.1) or forgotten.assignment())
    with DefaultClients(pair, "aiokafka", is_secured=False) as clients:
        pair.create_link()
        assert clients.catch_up()
        output = pair.run("reverse", "--move-clients", "--client-timeout", 3, status=3)
        assert 'stayed behind: client "billing" of User:forgotten at 127.0.' in output and "the switchover stands" in output
        forgotten.unsubscribe()
        pair.primary, pair.standby = pair.standby, pair.primary
        clients.send("idle")
        clients.stop()
        assert clients.catch_up(), clients.failures
        clients.check_logs()


def test_every_broker_redirects_a_client_that_one_of_them_knows_and_names_one_that_none_knows() -> None:
    with cluster_pair(brokers=2) as pair:
        old, new = pair.primary, pair.standby
        old.create("t")
        pair.create_link()
        with wire.Connection(old.address) as connection:
            connection.ask(kafka_requests.metadata())
            pair.run("reverse", "--move-clients")
        other_broker = f"{old.hosts[2]}:{old.plain_port}"
        assert {broker.host for broker in wire.send(other_broker, kafka_requests.metadata(["t"])).brokers} == set(new.hosts.values())

        request = kafka_requests.metadata(["t"])
        request.with_header(correlation_id=1, client_id="latecomer")
        assert wire.exchange(other_broker, request.encode(header=True)) is None
        assert 'stayed behind: client "latecomer"' in pair.run("reverse", "--move-clients", "--client-timeout", 0, status=3)


@pytest.mark.slow
def test_pipelined_requests_are_either_answered_or_not_appended(pair: ClusterPair) -> None:
    cluster = pair.primary
    cluster.create("t")
    batch = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20)
    batch.append(0, timestamp=int(time.time() * 1000), key=None, value=b"v", headers=[])
    kind = ProduceRequest.TopicProduceData
    data = [kind(name="t", partition_data=[kind.PartitionProduceData(index=0, records=bytes(batch.build()))])]
    request = ProduceRequest(version=7, transactional_id=None, acks=-1, timeout_ms=30_000, topic_data=data)
    request.with_header(correlation_id=1, client_id="pipeline")
    frame = struct.pack(">i", len(encoded := request.encode(header=True))) + encoded
    address = (cluster.hosts[1], cluster.plain_port)
    idle = socket.create_connection(address, TIMEOUT)
    idle.sendall(frame)
    idle.recv(int.from_bytes(idle.recv(4, socket.MSG_WAITALL)), socket.MSG_WAITALL)
    answered, alter = 1, None
    with socket.create_connection(address, TIMEOUT) as connection, connection.makefile("rb") as stream:
        # Each response is replaced with a request, so some are always in flight, and others unread.
        connection.sendall(frame * 200)
        while size := stream.read(4):
            response = request.header.get_response_class().decode(stream.read(int.from_bytes(size)), header=True)
            assert response.responses[0].partition_responses[0].error_code == 0
            answered += 1
            connection.sendall(frame)
            command = [cluster.binary, "configs", "alter", "--cluster", "--set", f"{KEY}=true", "--bootstrap-server", cluster.address]
            alter = alter or subprocess.Popen(command)
    assert alter.wait() == 0
    with idle:
        assert idle.recv(1) == b"", "an idle connection is closed too"
    cluster.ottla("configs", "alter", "--cluster", "--delete", KEY)
    assert len(cluster.read("t")[0]) == answered


@pytest.mark.slow
def test_the_flag_is_refused_if_a_client_would_find_no_topic_offset_or_user(pair: ClusterPair) -> None:
    source = pair.primary
    source.create("linked", "outside")
    source.add_user("only-east")
    pair.create_link("--topics", "linked", "--groups", "copied")
    login = {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512", "ssl.ca.location": str(source.authority / "ca.pem")}
    login |= {"sasl.username": "only-east", "sasl.password": "only-east", "logger": CLIENT_LOG}
    consumer = Consumer(login | {"bootstrap.servers": f"{source.hosts[1]}:{source.port}", "group.id": "uncopied"})
    consumer.subscribe(["linked"])
    wait_for("the consumer to join", lambda: consumer.poll(0.1) or consumer.assignment())
    for options in (["--dry-run"], []):
        refusal = pair.run("reverse", "--move-clients", *options, status=1)
        assert all(f": {name}" in refusal for name in ("outside", "uncopied", "only-east")) and f": {USER}" not in refusal
    assert (source.turned_away(), pair.standby.turned_away()) == ("false", "false")
    consumer.close()
    source.ottla("topics", "delete", "outside")
    pair.standby.add_user("only-east")
    pair.run("reverse", "--move-clients")


@pytest.mark.slow
def test_a_dry_run_names_differences_and_the_flag_fails_after_a_reversal_without_it(pair: ClusterPair) -> None:
    pair.primary.create("t")
    pair.primary.ottla("configs", "alter", "--cluster", "--set", "message.max.bytes=5000")
    pair.create_link()
    assert "message.max.bytes is 5000 at the source" in pair.run("reverse", "--dry-run")
    pair.run("reverse")
    for verb in ("reverse", "failback"):
        assert f"--set {KEY}=true" in pair.run(verb, "--move-clients", status=1)
    assert serves_clients(pair.primary)
    pair.primary.ottla("configs", "alter", "--cluster", "--set", f"{KEY}=true")
    wait_for("the clients to be turned away", lambda: not serves_clients(pair.primary))
    # That request was turned away, and its sender never connects to the new primary.
    assert 'stayed behind: client "system-test"' in pair.run("reverse", "--move-clients", "--client-timeout", 0, status=3)


@pytest.mark.slow
def test_a_transaction_that_stays_open_fails_the_reversal_and_can_still_commit(pair: ClusterPair) -> None:
    pair.primary.create("t")
    pair.create_link()
    producer = Producer({"bootstrap.servers": pair.primary.address, "transactional.id": "slow", "logger": CLIENT_LOG})
    producer.init_transactions(TIMEOUT)
    producer.begin_transaction()
    producer.produce("t", "first", partition=0)
    assert producer.flush(TIMEOUT) == 0
    assert 'transactional id "slow" has an open transaction' in pair.run("reverse", "--move-clients", "--drain-timeout", 1, status=1)
    assert (pair.primary.turned_away(), pair.standby.turned_away()) == ("false", "false")
    producer.commit_transaction(TIMEOUT)
    assert pair.primary.read("t")[0] == ["first"]


@pytest.mark.slow
@pytest.mark.parametrize("step", ["new transactions wait", "the source is read-only"])
def test_make_writable_admits_the_clients_after_the_standby_is_lost(pair: ClusterPair, step: str) -> None:
    with Application(pair, "librdkafka") as application:
        pair.create_link()
        application.wait_for_progress(0)
        kill_reversal_after(pair, step)
        assert doctor_entries(pair.standby, "findings")
        if step == "new transactions wait":
            assert "add --move-clients or --cancel" in pair.run("reverse", status=1)
        pair.standby.kill(1)
        pair.primary.ottla("mirror", "make-writable", "--dry-run")
        assert pair.primary.turned_away() != "false"
        pair.primary.ottla("mirror", "make-writable", "--yes")
        application.wait_for_progress(time.monotonic())
        application.stop_and_check()


@pytest.mark.slow
def test_a_repeated_reversal_clears_a_key_that_was_set_after_the_promotion(pair: ClusterPair) -> None:
    pair.primary.create("t")
    pair.create_link()
    kill_reversal_after(pair, "the topics are promoted")
    pair.standby.ottla("configs", "alter", "--cluster", "--set", f"{KEY}=until-promoted")
    pair.run("reverse", "--move-clients")
    assert serves_clients(pair.standby) and not serves_clients(pair.primary)


@pytest.mark.slow
def test_a_failback_sends_on_the_clients_that_stayed_with_the_old_primary(pair: ClusterPair) -> None:
    with Application(pair, "librdkafka") as application:
        pair.create_link()
        application.wait_for_progress(0)
        pair.standby.ottla("mirror", "failover", "dr", "--yes")
        pair.point_name_at(pair.standby)
        copied = sum(map(len, pair.standby.read("librdkafka-plain")))
        pair.run("failback", "--move-clients", "--yes")
        pair.swap_roles()
        wait_for("records in the new primary", lambda: sum(map(len, pair.primary.read("librdkafka-plain"))) > copied)
        assert not [failure for failure in application.failures if failure.startswith("failed plain")]
        # A cancelled reversal leaves the former primary as it was.
        kill_reversal_after(pair, "new transactions wait")
        pair.run("reverse", "--cancel")
        assert (pair.primary.turned_away(), pair.standby.turned_away()) == ("false", "true")
