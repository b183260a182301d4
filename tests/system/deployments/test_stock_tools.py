"""The tools that teams already use agree with the cluster's own moves."""

import json
import os
import subprocess
from collections.abc import Iterator

import pytest
from confluent_kafka.admin import AdminClient, NewPartitions
from kafka.protocol.admin import AlterPartitionReassignmentsRequest

from support.cluster import Cluster
from support.launcher import node_settings
from support.site import CLIENT_LOG
from support.waiting import TIMEOUT, wait_for

COPY_RATE = "ottla.replica.recovery.max.bytes.per.second"


class RackedCluster(Cluster):
    """The brokers 1 and 2 are in the east, and 3 is in the west."""

    def start(self, *nodes):
        for node in nodes:
            self.settings["broker.rack"] = "west" if node == 3 else "east"
            super().start(node)


@pytest.fixture(scope="class")
def cluster() -> Iterator[Cluster]:
    with RackedCluster(settings={"leader.imbalance.check.interval.seconds": 1, "ottla.metrics.kafka.names.enable": "true"}) as running:
        yield running


def tool(cluster: Cluster, name: str, *arguments: object) -> str:
    """Runs the binary under the name of one of Kafka's tools."""
    command = [name, "--bootstrap-server", cluster.bootstrap, *map(str, arguments)]
    return subprocess.run(command, executable=cluster.binary, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT, check=True).stdout


class TestStockTools:
    def test_a_moving_partition_has_its_targets_factor_and_is_not_under_replicated(self, cluster: Cluster) -> None:
        cluster.create("moving", [2, 3], {"min.insync.replicas": 2})
        for _ in range(8):
            cluster.produce("moving", [(b"key", os.urandom(500_000))])
        cluster.ottla("configs", "alter", "--cluster", "--set", f"{COPY_RATE}=1000")
        cluster.ottla("partitions", "reassign", "--topic", "moving", "--partition", 0, "--to", "1,3")
        wait_for("the move", lambda: all("Adding Replicas: 1" in tool(cluster, "kafka-topics", "--describe") for _ in cluster.brokers))

        def described(*options: str) -> str:
            return tool(cluster, "kafka-topics", "--describe", "--topic", "moving", *options)

        assert "ReplicationFactor: 2" in described()
        assert described("--under-replicated-partitions", "--under-min-isr-partitions") == ""
        assert "Partition: 0" in described("--at-min-isr-partitions")
        labels = '{topic="moving",partition="0"}'

        def figures() -> list[str]:
            pages = (cluster.http_get(broker, "/metrics") or "" for broker in cluster.brokers)
            return [line for page in pages for line in page.splitlines()]

        wanted = {f"kafka_topic_partition_under_replicated_partition{labels} 0", f"kafka_topic_partition_replicas{labels} 2"}
        assert wanted <= set(figures())

        topics = cluster.root / "topics.json"
        topics.write_text(json.dumps({"topics": [{"topic": "moving"}]}))
        plans = tool(cluster, "kafka-reassign-partitions", "--generate", "--topics-to-move-json-file", topics, "--broker-list", "1,2,3")
        assert [len(json.loads(line)["partitions"][0]["replicas"]) for line in plans.splitlines() if line.startswith("{")] == [2, 2]

        with Cluster(brokers=3) as standby:
            standby.ottla("mirror", "create", "dr", "--source-servers", cluster.bootstrap, "--topics", "moving")
            assert len(wait_for("the mirror topic", lambda: standby.state("moving").replicas)) == 2

        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "logger": CLIENT_LOG})
        admin.create_partitions([NewPartitions("moving", 2)])["moving"].result(TIMEOUT)
        added = wait_for("the partition", lambda: admin.list_topics("moving", TIMEOUT).topics["moving"].partitions.get(1))
        assert len(added.replicas) == 2

        cluster.ottla("partitions", "cancel", "moving")
        cluster.wait_for_state("moving", replicas=[2, 3], leader=2)
        cluster.ottla("configs", "alter", "--cluster", "--delete", COPY_RATE)

    def test_a_list_that_raises_the_factor_leaves_racks_and_leaders_to_the_cluster(self, cluster: Cluster) -> None:
        cluster.ottla("topics", "create", "raised", "--partitions", 1, "--replication-factor", 1)
        topic = AlterPartitionReassignmentsRequest.ReassignableTopic
        target = topic(name="raised", partitions=[topic.ReassignablePartition(partition_index=0, replicas=[1, 2])])
        response = cluster.request(1, AlterPartitionReassignmentsRequest(version=0, timeout_ms=30_000, topics=[target]))
        assert response.responses[0].partitions[0].error_code == 0
        wait_for("a replica in each rack", lambda: cluster.state("raised").isr in ([1, 3], [2, 3]))

        cluster.create("pinned", [1, 3])
        cluster.ottla("configs", "alter", "--topic", "pinned", "--set", "ottla.leader.racks=west")
        cluster.wait_for_state("pinned", replicas=[3, 1], leader=3)

    def test_a_rollback_plan_may_name_log_directories(self, cluster: Cluster) -> None:
        cluster.create("rolled-back", [1])
        plan = cluster.root / "plan.json"
        for broker, run in [
            (2, lambda: cluster.ottla("partitions", "reassign", "--plan", plan).stderr),
            (3, lambda: tool(cluster, "kafka-reassign-partitions", "--execute", "--additional", "--reassignment-json-file", plan)),
        ]:
            entry = {"topic": "rolled-back", "partition": 0, "replicas": [broker], "log_dirs": list(map(str, cluster.log_dirs(broker)))}
            plan.write_text(json.dumps({"version": 1, "partitions": [entry]}))
            assert "warning" not in run()
            cluster.wait_for_state("rolled-back", replicas=[broker])


def test_config_check_rejects_a_policy_plugin_exactly_if_the_controller_would_start_a_new_cluster() -> None:
    plugin = {"create.topic.policy.class.name": "com.example.Rules"}
    with Cluster(brokers=1) as cluster:

        def check(log_dir: object) -> subprocess.CompletedProcess[str]:
            address = cluster.internal_address(101)
            settings = node_settings(101, [log_dir], {101: address}, {"CONTROLLER": address}) | plugin
            return cluster.ottla("config", "check", cluster.write_properties("checked", settings), check=False)

        assert check(cluster.log_dirs(101)[0]).returncode == 0
        blank = cluster.root / "blank"
        assert check(blank).returncode == 1 and "does not start a new cluster" in check(blank).stdout
        # A start that has failed leaves an empty metadata log.
        cluster.stop(101)
        cluster.ottla("format", "--cluster-id", "other", "--config", cluster.root / "checked.properties")
        assert cluster.ottla("server", cluster.root / "checked.properties", check=False).returncode == 1
        assert check(blank).returncode == 1

        joining = cluster.root / "joining"
        check(joining)
        cluster.ottla("format", "--cluster-id", "other", "--no-initial-controllers", "--config", cluster.root / "checked.properties")
        assert check(joining).returncode == 0
