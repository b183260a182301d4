"""ACLs for groups on every interface. With `-n 0 -s`, the tests print a table of what each login may do."""

import functools
import json
import subprocess
import uuid
from http import HTTPStatus
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from confluent_kafka import Producer
from kafka.protocol.admin import AlterConfigsRequest, DescribeAclsRequest
from kafka.protocol.consumer import FetchRequest

from access.connection import TokenConnection
from access.team import CLAIM_KEY, JAVA_SECURITY, TeamCluster
from support import java
from support.waiting import TIMEOUT, wait_for

TOPIC = "orders"
TOPIC_DENIED, CLUSTER_DENIED = 29, 31
REST = "application/vnd.kafka.json.v2+json"
TABLE = f"/iceberg/v1/namespaces/ottla/tables/{TOPIC}"
# The group payments and the user alice are allowed, and the group contractors is denied.
LOGINS = {
    "member": ("carol", {"groups": ["payments"]}, True),
    "also contractor": ("carol", {"groups": ["payments", "contractors"]}, False),
    "other group": ("carol", {"groups": ["sales"]}, False),
    "own ACL": ("alice", {"groups": []}, True),
    "own ACL, no claim": ("alice", {}, False),
    "own ACL, overage": ("alice", {"_claim_names": {"groups": "src1"}}, False),
}
CONTROLLER_LOGINS = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "listener.name.controller.plain.sasl.jaas.config": (
        f'{JAVA_SECURITY}.plain.PlainLoginModule required username="admin" password="secret" user_admin="secret";'
    ),
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Only one of the two brokers has the topic, so the other one relays."""
    store = {
        "ottla.tier.url": tmp_path_factory.mktemp("store"),
        "ottla.tier.min.free.disk.percent": 0,
        "ottla.tier.upload.interval.ms": 300,
        "remote.log.manager.task.interval.ms": 250,
    }
    with TeamCluster(2, CONTROLLER_LOGINS | store) as cluster:
        cluster.set_claim()
        wait_for("the store", lambda: (rows := cluster.rows("tier", "brokers")) and not any(row["problem"] for row in rows))
        table = ["--config=ottla.iceberg.mode=key_value", "--config=ottla.iceberg.target.lag.ms=100"]
        cluster.ottla("topics", "create", TOPIC, "--partitions=1", "--replication-factor=1", *table)
        cluster.ottla("produce", TOPIC, text="1\n")
        cluster.add_acl("User:*", "read", "--group", "*")
        for principal, *deny in (["Group:payments"], ["User:alice"], ["Group:contractors", "--deny"]):
            cluster.add_acl(principal, "all", "--topic", TOPIC, *deny)
            cluster.add_acl(principal, "describe", "--cluster", *deny)
        yield cluster


def code_allows(code, denial=TOPIC_DENIED):
    assert code in (0, denial)
    return code == 0


def response_allows(response, denial=HTTPStatus.FORBIDDEN):
    assert response.ok or response.status_code == denial, response.text
    return response.ok


def command_allows(result):
    output = result.stdout + result.stderr
    assert result.returncode == 0 or "authoriz" in output.lower() or "permission" in output, output
    return result.returncode == 0


def on_each_broker(action):
    @functools.wraps(action)
    def agreed(cluster, token):
        (result,) = {action(cluster, token, broker) for broker in cluster.brokers}
        return result

    return agreed


def librdkafka_produce(cluster, token):
    producer, errors = Producer(cluster.client(token)), []
    producer.produce(TOPIC, b"1", on_delivery=lambda error, _: errors.append(error.code() if error else 0))
    producer.flush(TIMEOUT)
    return code_allows(errors[0])


def java_produce(cluster, token):
    command = java.client_program(Path(__file__).with_name("Send.java"), cluster.bootstrap, cluster.token_login(token), TOPIC)
    output = subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT, check=True).stdout
    return {"allowed": True, "denied": False}[output.split()[-1]]


def controller_describe_acls(cluster, token):
    names = dict.fromkeys(["resource_name_filter", "principal_filter", "host_filter"])
    request = DescribeAclsRequest(version=1, resource_type_filter=1, pattern_type_filter=1, operation=1, permission_type=1, **names)
    with TokenConnection(cluster.internal_address(101), token) as connection:
        return code_allows(connection.send(request).error_code, CLUSTER_DENIED)


def grpc_alter_topic(cluster, token):
    return command_allows(cluster.run_as(cluster.token_login(token), "configs", "alter", "--topic", TOPIC, "--set=retention.ms=1d"))


@on_each_broker
def console_read_record(cluster, token, broker):
    return response_allows(cluster.http(token, "GET", f"/api/record?topic={TOPIC}&partition=0&offset=0&part=value", broker=broker))


@on_each_broker
def rest_produce(cluster, token, broker):
    return response_allows(cluster.http(token, "POST", f"/topics/{TOPIC}", {"records": [{"value": 1}]}, broker, REST))


def rest_consumer(cluster, token, broker):
    """The path of a new instance, and whether it may be assigned the topic. The group's coordinator decides that."""
    settings = {"format": "json", "auto.offset.reset": "earliest"}
    created = cluster.http(token, "POST", f"/consumers/{uuid.uuid4().hex}", settings, broker, REST)
    assert created.ok, created.text
    path, partitions = urlsplit(created.json()["base_uri"]).path, {"partitions": [{"topic": TOPIC, "partition": 0}]}
    return path, response_allows(cluster.http(token, "POST", f"{path}/assignments", partitions, broker, REST))


@on_each_broker
def rest_consume(cluster, token, broker):
    path, is_allowed = rest_consumer(cluster, token, broker)
    if is_allowed:
        assert cluster.http(token, "GET", f"{path}/records?timeout=60000", broker=broker).json()[0]["value"] == 1
    return is_allowed


@on_each_broker
def registry_register(cluster, token, broker):
    return response_allows(cluster.http(token, "POST", f"/subjects/{TOPIC}-value/versions", {"schema": '"long"'}, broker))


@on_each_broker
def catalog_load_table(cluster, token, broker):
    """The catalog hides a table that the caller may not describe."""
    admin = cluster.token("admin")
    wait_for("the table", lambda: cluster.http(admin, "GET", TABLE, broker=broker).ok)
    return response_allows(cluster.http(token, "GET", TABLE, broker=broker), HTTPStatus.NOT_FOUND)


@pytest.fixture(scope="module")
def table():
    rows = [["", *LOGINS]]
    yield rows
    print("", *(f"{name:26}" + "".join(f"{cell:18}" for cell in cells) for name, *cells in rows), sep="\n")


@pytest.mark.parametrize(
    "action",
    [
        pytest.param(librdkafka_produce, marks=pytest.mark.slow),
        pytest.param(java_produce, marks=[pytest.mark.slow, pytest.mark.kafka]),
        controller_describe_acls,
        grpc_alter_topic,
        console_read_record,
        rest_produce,
        rest_consume,
        registry_register,
        catalog_load_table,
    ],
)
def test_groups_apply_alike(cluster, table, action):
    results = {name: action(cluster, cluster.token(user, **claims)) for name, (user, claims, _) in LOGINS.items()}
    table.append([action.__name__.replace("_", " "), *("allowed" if result else "denied" for result in results.values())])
    assert results == {name: expected for name, (_, _, expected) in LOGINS.items()}


@pytest.mark.parametrize("action", [controller_describe_acls, grpc_alter_topic, rest_consume])
def test_a_token_may_list_a_thousand_groups(cluster, action):
    assert action(cluster, cluster.token("carol", groups=["payments", *(str(uuid.uuid4()) for _ in range(999))]))


def fetch(connection, session=0, epoch=-1):
    kind = FetchRequest.FetchTopic
    topics = [kind(topic=TOPIC, partitions=[kind.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 20)])]
    options = {"replica_id": -1, "max_wait_ms": 0, "min_bytes": 1, "isolation_level": 0, "forgotten_topics_data": []}
    response = connection.send(FetchRequest(version=10, session_id=session, session_epoch=epoch, topics=topics, **options))
    return response.responses[0].partitions[0].error_code, response.session_id


@pytest.fixture(scope="module")
def leader(cluster):
    def leads(address):
        with TokenConnection(address, cluster.token("admin")) as connection:
            return fetch(connection)[0] == 0

    return next(filter(leads, map(cluster.address, cluster.brokers)))


@pytest.mark.parametrize(("before", "after"), [("payments", "sales"), ("sales", "payments")])
def test_reauthentication_updates_the_groups_of_a_fetch_session(cluster, leader, before, after):
    with TokenConnection(leader, cluster.token("carol", groups=[before])) as connection:
        code, session = fetch(connection, epoch=0)
        assert session
        assert code_allows(code) == (before == "payments")
        connection.log_in(cluster.token("carol", groups=[after]))
        assert code_allows(fetch(connection, session, epoch=1)[0]) == (after == "payments")


def test_a_rest_consumer_has_the_groups_of_each_request(cluster):
    path, is_allowed = rest_consumer(cluster, cluster.token("carol", groups=["payments"]), 1)
    assert is_allowed
    for broker in cluster.brokers:
        assert not response_allows(cluster.http(cluster.token("carol"), "GET", f"{path}/records", broker=broker))


def test_open_connections_follow_the_setting(cluster, leader):
    def log_in(user, group):
        return TokenConnection(leader, cluster.token(user, groups=[group], realm_access={"roles": ["payments"]}))

    def expect(*allowed):
        wait_for(f"the rights {allowed}", lambda: tuple(code_allows(fetch(each)[0]) for each in (alice, carol)) == allowed)

    removal = cluster.ottla("configs", "alter", "--cluster", "--delete", CLAIM_KEY, check=False)
    assert "a DENY for a group would match nobody" in removal.stderr
    with log_in("alice", "contractors") as alice, log_in("carol", "payments") as carol:
        try:
            expect(False, True)
            cluster.set_claim("realm_access.roles")
            expect(True, True)
        finally:
            cluster.set_claim()
        expect(False, True)


def test_a_delegation_token_escapes_no_deny_and_inherits_no_allow(cluster, leader):
    def with_password(user, *options):
        created = cluster.run_as(cluster.password_login(user), "tokens", "create", *options, "--output=json")
        assert created.returncode == 0, created.stderr
        (token,) = json.loads(created.stdout)
        return token["id"], token["hmac"]

    def with_oauth(user, group):
        with TokenConnection(leader, cluster.token(user, groups=[group])) as connection:
            return connection.create_delegation_token()

    def may_fetch(token):
        with TokenConnection(leader) as connection:
            connection.log_in_delegated(*token)
            return code_allows(fetch(connection)[0])

    assert may_fetch(with_password("alice"))
    assert not may_fetch(with_oauth("alice", "contractors"))
    assert not may_fetch(with_oauth("carol", "payments"))
    assert not may_fetch(with_password("admin", "--owner=User:alice"))


def test_only_an_administrator_of_acls_changes_the_claim(cluster):
    cluster.add_acl("User:bob", "alter-configs", "--cluster")
    alter = functools.partial(cluster.run_as, cluster.password_login("bob"), "configs", "alter", "--cluster")
    assert command_allows(alter("--set=log.retention.ms=1d"))
    assert not command_allows(alter("--delete", CLAIM_KEY))
    assert not command_allows(alter(f"--set={CLAIM_KEY}=nickname"))
    # This older request removes the keys that it does not name.
    all_brokers = AlterConfigsRequest.AlterConfigsResource(resource_type=4, resource_name="", configs=[])
    with TokenConnection(cluster.address(1), cluster.token("bob")) as connection:
        assert connection.send(AlterConfigsRequest(version=1, resources=[all_brokers], validate_only=False)).responses[0].error_code == 0
    assert CLAIM_KEY in cluster.ottla("configs", "describe", "--cluster", "--changed").stdout
