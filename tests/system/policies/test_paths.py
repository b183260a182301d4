"""One rejected and one accepted change on each interface. test_frameworks.py has the paths that need Java."""

from collections.abc import Iterator
from typing import Any

import pytest
import requests
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic
from kafka.protocol.metadata import MetadataRequest

from policies.tenants import example_policies, logs, shared_cluster
from support.cluster import Cluster
from support.waiting import TIMEOUT, wait_for

ONE_REPLICA = 'replication.factor.min is 3 for the prefix "payments.", but the replication factor is 1, so set it to at least 3'


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with shared_cluster() as started:
        yield started


def verdict(futures: dict[Any, Any]) -> str:
    """The message of the one result's POLICY_VIOLATION, or nothing if it succeeds."""
    (future,) = futures.values()
    try:
        future.result()
    except KafkaException as failure:
        assert failure.args[0].code() == KafkaError.POLICY_VIOLATION, failure
        print(f"Kafka: {failure.args[0].str()}")
        return str(failure.args[0].str())
    return ""


def rejection(cluster: Cluster, line: str, text: str = "") -> str:
    result = cluster.ottla(*line.split(), check=False, text=text)
    output = str(result.stdout + result.stderr)
    print(f"$ ottla {line}\n{output}")
    assert result.returncode == 1 and "POLICY_VIOLATION" in output
    return output


def call(cluster: Cluster, method: str, **request: object) -> str:
    """Sends what the console sends."""
    url = f"http://{cluster.address(1)}/api/ottla.v1.{method}"
    response = requests.post(url, json=request, headers={"Ottla-Console": "1"}, timeout=TIMEOUT).text
    print(f"{method}: {response[:400]}")
    return response


def wait_for_topic(cluster: Cluster, topic: str) -> None:
    wait_for(f"the topic {topic}", lambda: topic in cluster.states())


@pytest.mark.filterwarnings("ignore:alter_configs:DeprecationWarning")
def test_kafka_admin_client(cluster: Cluster) -> None:
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    for is_dry_run in (True, False):
        assert ONE_REPLICA in verdict(admin.create_topics([NewTopic("payments.orders", 1, 1)], validate_only=is_dry_run))
        assert not verdict(admin.create_topics([NewTopic("payments.orders", 1, 3)], validate_only=is_dry_run))
    assert "partitions.max is 200" in verdict(admin.create_partitions([NewPartitions("payments.orders", 201)]))
    assert not verdict(admin.create_partitions([NewPartitions("payments.orders", 2)]))

    def retain(value: str) -> str:
        change = ConfigEntry("retention.ms", value, incremental_operation=AlterConfigOpType.SET)
        return verdict(admin.incremental_alter_configs([ConfigResource("topic", "payments.orders", incremental_configs=[change])]))

    def replace(settings: dict[str, str]) -> str:
        return verdict(admin.alter_configs([ConfigResource("topic", "payments.orders", set_config=settings)]))

    assert "retention.ms is -1 (unlimited)" in retain("-1")
    assert not retain("86400000")
    assert "retention.bytes is -1 (unlimited)" in replace({"retention.bytes": "-1"})
    # An omitted key returns to the policy's default.
    assert not replace({"retention.ms": "1000"})
    assert not replace({"retention.bytes": "1000"})


def test_grpc_with_the_command_line(cluster: Cluster) -> None:
    assert ONE_REPLICA in rejection(cluster, "topics create payments.refunds -r 1")
    cluster.ottla("topics", "create", "team1.events")
    assert len(cluster.state("team1.events").replicas) == 2
    assert "max.retention.ms" in rejection(cluster, "configs alter --topic team1.events --set retention.ms=8d")
    cluster.ottla("configs", "alter", "--topic", "team1.events", "--set", "retention.ms=1d")
    target = {"topic": "team1.events", "partition": 0}
    for factor, is_rejected in ((1, True), (3, False)):
        response = call(
            cluster, "Admin/AdminAlterReassignments", partitions=[target | {"replicationFactor": factor}], allowReplicationFactorChange=True
        )
        assert ("replication.factor.min is 2" in response) == is_rejected
    cluster.wait_for_state("team1.events", isr=[1, 2, 3])


def test_console(cluster: Cluster) -> None:
    assert "add at most 3" in call(cluster, "Admin/AdminCreateTopics", topics=[{"name": "team2.clicks", "partitions": 4}])
    assert "policy" not in call(cluster, "Admin/AdminCreateTopics", topics=[{"name": "team2.clicks", "partitions": 3}])
    (row,) = cluster.rows("policies", "list", "--prefix", "team2.")
    assert (row["topics"], row["partitions"], row["max_partitions"], row["violations"]) == (1, 3, 3, 0)


def test_automatic_creation(cluster: Cluster) -> None:
    def error_code(topic: str) -> int:
        topics = [MetadataRequest.MetadataRequestTopic(name=topic)]
        return int(cluster.request(1, MetadataRequest(version=4, topics=topics, allow_auto_topic_creation=True)).topics[0].error_code)

    assert error_code("team0.first") != KafkaError.POLICY_VIOLATION
    wait_for_topic(cluster, "team0.first")
    assert error_code("team0.second") == KafkaError.POLICY_VIOLATION
    reason = "topic team0.second would violate a topic policy: partitions.max is 1"
    wait_for("the reason in the log", lambda: reason in logs(cluster))
    assert reason in call(cluster, "Records/Produce", topic="team0.second", records=[{"value": "eA=="}])
    # librdkafka retries until the record expires.
    assert reason in cluster.ottla("produce", "team0.second", "-X", "message.timeout.ms=6000", text="x\n", check=False).stderr


def test_apply_judges_the_files_as_a_whole(cluster: Cluster) -> None:
    topics = "topics: [{name: team3.a, partitions: 3}, {name: team3.b, partitions: 2}]\n"
    for options in ("--dry-run", ""):
        assert "topic team3.b would violate" in rejection(cluster, f"apply -f - {options}", topics)
    assert "team3.a" not in cluster.states()
    wider = topics + "policies: [{prefix: team3., config: {partitions.max: 5, default.retention.ms: 1d, replication.factor.max: 2}}]\n"
    cluster.ottla("apply", "-f", "-", text=wider.replace("partitions: ", "replicationFactor: 2, partitions: "))
    wait_for("no drift", lambda: cluster.ottla("apply", "-f", "-", "--check", text=wider, check=False).returncode == 0)
    tripled = "topics: [{name: team3.a, replicationFactor: 3}]\n"
    assert "replication.factor.max is 2" in rejection(cluster, "apply -f - --dry-run", tripled)

    cluster.ottla("apply", "-f", "-", text=example_policies())
    wait_for("the violation", lambda: cluster.rows("policies", "list", "--violations", "--prefix", "team3."))
    print(cluster.ottla("policies", "list").stdout, cluster.ottla("policies", "list", "--violations").stdout)
    exported = cluster.ottla("apply", "--export").stdout
    assert '- prefix: ""' in exported and "max.retention.bytes: 20GiB" in exported
    cluster.ottla("apply", "-f", "-", "--check", "--prune", "policies", text=exported)


@pytest.mark.parametrize(
    ("entry", "advice"),
    [
        ("{prefix: a., config: {max.retension.ms: 1}}", "did you mean max.retention.ms?"),
        ("{prefix: a., config: {max.retention.ms: 1d, default.retention.ms: -1}}", "contradicts itself"),
        ("{prefix: a.*, config: {partitions.max: 1}}", "no wildcard"),
        ("prefix:\n    config: {partitions.max: 1}", "give `prefix` a value"),
        ("{prefix: a.}", "has no config"),
    ],
)
def test_a_wrong_policy_gets_advice(cluster: Cluster, entry: str, advice: str) -> None:
    result = cluster.ottla("apply", "-f", "-", text=f"policies:\n  - {entry}\n", check=False)
    assert result.returncode == 1 and advice in result.stderr, result.stderr
