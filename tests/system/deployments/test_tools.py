"""What scripts for Kafka send to a running cluster."""

import json
import subprocess
import unittest

from deployments.deployment import Deployment
from support.waiting import TIMEOUT, wait_for


class Tools(unittest.TestCase):
    def test_a_generated_plan_is_throttled_cancelled_and_executed(self) -> None:
        with Deployment(brokers=2) as cluster:
            cluster.create("orders", [1])
            cluster.tool("kafka-console-producer -topic orders", text="first\n")
            (cluster.root / "topics").write_text(json.dumps({"topics": [{"topic": "orders"}]}))
            proposal = cluster.tool("kafka-reassign-partitions --generate --topics-to-move-json-file topics --broker-list 2")
            (cluster.root / "plan").write_text([line for line in proposal.splitlines() if line.startswith("{")][-1])
            reassign = "kafka-reassign-partitions --reassignment-json-file plan"
            configs = "kafka-configs --describe --entity-type topics --entity-name orders"
            cluster.stop(2)
            cluster.tool(f"{reassign} --execute --throttle 100000")
            self.assertIn("adding: 2. removing: 1.", cluster.tool("kafka-reassign-partitions --list"))
            self.assertIn("still in progress", cluster.tool(f"{reassign} --verify"))
            self.assertIn("follower.replication.throttled.replicas=0:2", cluster.tool(configs))
            self.assertIn("--additional", cluster.tool(f"{reassign} --execute", status=1))
            cluster.tool(f"{reassign} --cancel")
            self.assertNotIn("throttled", cluster.tool(configs))
            cluster.tool(f"{reassign} --execute")
            cluster.start(2)
            wait_for("the move", lambda: "is completed" in cluster.tool(f"{reassign} --verify"))
            self.assertEqual([record.value for record in cluster.read("orders")], [b"first"])

    def test_the_quorum_is_described_and_changed(self) -> None:
        with Deployment(brokers=1, controllers=2) as cluster:
            self.assertRegex(cluster.tool("kafka-metadata-quorum describe --status"), r"LeaderId: +10[12]")
            rows = cluster.tool("kafka-metadata-quorum describe --replication").splitlines()
            node, directory, *_ = next(row.split("\t") for row in rows if row.endswith("Follower"))
            cluster.tool(f"kafka-metadata-quorum remove-controller -i {node} -d {directory}")
            self.assertNotIn("Follower", cluster.tool("kafka-metadata-quorum describe --replication"))
            cluster.tool(f"kafka-metadata-quorum --command-config {node}.properties add-controller")
            self.assertIn("Follower", cluster.tool("kafka-metadata-quorum describe --replication"))

    def test_a_consumer_outlasts_the_loss_of_all_its_connections(self) -> None:
        with Deployment(brokers=1) as cluster:
            cluster.create("orders", [1])
            cluster.tool("kafka-console-producer --topic orders", text="first\n")
            command = [cluster.binary, "consume", "orders", "--bootstrap-server", cluster.bootstrap, "--from-beginning", "--count", "2"]
            printed = cluster.root / "printed"
            with printed.open("w") as output:
                consumer = subprocess.Popen(command, stdout=output, stderr=subprocess.DEVNULL)
            self.addCleanup(consumer.kill)
            wait_for("the first record", printed.read_text)
            cluster.restart_with(1, {})
            cluster.tool("kafka-console-producer --topic orders", text="second\n")
            self.assertEqual((consumer.wait(TIMEOUT), printed.read_text()), (0, "first\nsecond\n"))

    def test_schema_files_may_have_comments_and_upper_case_names(self) -> None:
        with Deployment(brokers=1, settings={"offsets.topic.replication.factor": 1}) as cluster:
            for name, text in {"id.avsc": '// An id.\n"long"', "ID.PROTO": 'syntax = "proto3"; message Id {}'}.items():
                (cluster.root / name).write_text(text)
                cluster.ottla("schemas", "register", name, cluster.root / name)
                self.assertIn(name, cluster.ottla("schemas", "list").stdout)
