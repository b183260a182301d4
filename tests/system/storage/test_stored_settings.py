"""The settings that delete or protect data belong to the cluster, whatever one node's file says."""

import json
import os
import time

import pytest
from confluent_kafka.admin import AdminClient, ConfigResource

from support.cluster import HOUR_MS, Cluster
from support.waiting import TIMEOUT, wait_for

FOREVER = {"log.retention.ms": -1}
QUICK_CHECKS = {"log.retention.check.interval.ms": 100}


class VariedCluster(Cluster):
    """Each node's file has its own further settings."""

    def __init__(self, files, **arguments):
        super().__init__(settings=QUICK_CHECKS, **arguments)
        self.files = files

    def write_properties(self, name, settings):
        return super().write_properties(name, settings | self.files.get(int(name), {}))

    def restart(self, node, file):
        self.stop(node)
        self.files[node] = file
        self.resume()

    def disagreements(self):
        report = json.loads(self.ottla("doctor", "--json", check=False).stdout)
        return [found for found in report["findings"] if found["check"] == "configuration"]

    def described(self, broker, key):
        admin = AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0})
        (future,) = admin.describe_configs([ConfigResource("broker", str(broker))]).values()
        return future.result(TIMEOUT)[key].value

    def write_old_records(self, topic, replicas, configs=None):
        self.create(topic, replicas, configs)
        return self.produce(topic, [(None, b"old")], int(time.time() * 1000) - 1000 * HOUR_MS)

    def wait_for_retention(self, broker):
        """Returns once the broker has run a whole retention check."""
        for number in range(2):
            topic = f"probe-{time.monotonic_ns()}-{number}"
            self.write_old_records(topic, [broker], {"retention.ms": 1})
            wait_for("a retention check", lambda topic=topic: self.list_offset(topic, -2) == 1)


def test_a_broker_without_the_line_deletes_nothing_until_the_cluster_is_told_to():
    with VariedCluster({1: FOREVER}, brokers=2) as cluster:
        records = cluster.write_old_records("kept", [2])
        cluster.wait_for_retention(2)
        assert cluster.read("kept") == records
        (found,) = cluster.disagreements()
        assert found["problem"] == "The cluster applies log.retention.ms=-1, but the file of broker 2 gives the default of log.retention.ms."

        cluster.stop(1)
        wait_for("the removal", lambda: cluster.ottla("brokers", "unregister", 1, check=False).returncode == 0)
        cluster.brokers.remove(1)
        cluster.restart(2, {})
        cluster.wait_for_retention(2)
        assert cluster.read("kept") == records
        (found,) = cluster.disagreements()
        cluster.ottla(*found["next_step"].split("`")[1].split()[1:])
        wait_for("the files' retention", lambda: cluster.list_offset("kept", -2) == 1)
        assert cluster.disagreements() == []


def test_a_rolling_change_takes_effect_with_the_last_node():
    before = FOREVER | {"offsets.retention.minutes": 99999, "delete.topic.enable": "false"}
    with VariedCluster(dict.fromkeys([1, 2, 101, 102, 103], before), brokers=2, controllers=3) as cluster:
        cluster.write_old_records("orders", [1, 2])
        cluster.restart(1, {})
        assert cluster.described(1, "offsets.retention.minutes") == "99999"
        assert len(cluster.disagreements()) == 2
        wait_for("a safe restart", lambda: cluster.is_healthy("--before-restart"))
        assert cluster.list_offset("orders", -2) == 0
        cluster.restart(2, {})
        wait_for("the new retention", lambda: cluster.list_offset("orders", -2) == 1)
        assert cluster.described(1, "offsets.retention.minutes") == "10080"

        for controller in (101, 102):
            cluster.restart(controller, {})
            wait_for("the file", lambda n=controller: any(str(n) in found["problem"] for found in cluster.disagreements()))
        cluster.stop(103)
        wait_for("the refusal", lambda: "delete.topic.enable" in cluster.ottla("topics", "delete", "orders", check=False).stderr)
        cluster.files[103] = {}
        cluster.resume()
        wait_for("the deletion", lambda: cluster.ottla("topics", "delete", "orders", check=False).returncode == 0)


@pytest.mark.release
def test_an_upgrade_deletes_nothing_that_one_brokers_file_has_kept():
    with VariedCluster({2: FOREVER}, brokers=2, binary=os.environ["OTTLA_LAST_RELEASE_BIN"]) as cluster:
        records = cluster.write_old_records("kept", [2, 1])
        cluster.binary = os.environ["OTTLA_BIN"]
        cluster.restart(101, {})
        cluster.restart(1, {})
        cluster.wait_for_state("kept", isr=[1, 2])
        cluster.stop(2)
        cluster.wait_for_state("kept", leader=1)
        cluster.wait_for_retention(1)
        cluster.resume()
        cluster.wait_for_retention(1)
        assert cluster.read("kept") == records
        assert cluster.described(1, "log.retention.ms") == "-1"
