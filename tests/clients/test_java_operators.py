"""Apache Kafka's own tools as operators use them: features, the quorum, registrations, configurations, and moves between
brokers and between their disks."""

import json
import os
import re
import subprocess
import tempfile

import java_tools
from cluster import WaitingTest
from own_cluster import OwnCluster


class JavaOperatorsTest(WaitingTest):
    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = OwnCluster(controllers=3, disks=2)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()

    def tool(self, name: str, *arguments: str) -> str:
        """What a tool says that must succeed."""
        return java_tools.output(name, "--bootstrap-server", self.cluster.bootstrap, *arguments)

    def refusal(self, name: str, *arguments: str) -> str:
        """What a tool says that must fail."""
        done = java_tools.run(name, "--bootstrap-server", self.cluster.bootstrap, *arguments)
        self.assertNotEqual(done.returncode, 0, done.stdout)
        return done.stdout + done.stderr

    def test_features(self) -> None:
        features = []
        for feature in self.tool("kafka-features", "describe").splitlines():
            said = dict(re.findall(r"(\w+): (?:UNKNOWN )?(\S+)", feature))
            features.append(said["Feature"])
            self.assertEqual(said["FinalizedVersionLevel"], said["SupportedMaxVersion"], feature)
        # From level 7 on, Kafka's tool prints its own name for a metadata.version, but needs the number for an upgrade.
        command = [os.environ["OTTLA_BIN"], "features", "describe", "--output", "json", "--bootstrap-server", self.cluster.bootstrap]
        levels = {row["feature"]: row["finalized"] for row in json.loads(subprocess.check_output(command))}
        self.assertCountEqual(features, levels)
        highest = levels["metadata.version"]
        self.tool("kafka-features", "upgrade", "--feature", f"metadata.version={highest}")
        self.assertIn("upgrade it first", self.refusal("kafka-features", "upgrade", "--feature", "metadata.version=99"))
        self.assertIn("not known", self.refusal("kafka-features", "upgrade", "--feature", "nope=1"))

    def test_the_quorum(self) -> None:
        status = self.tool("kafka-metadata-quorum", "describe", "--status")
        said = dict(re.findall(r"^(\w+):\s+(.*)$", status, re.MULTILINE))
        self.assertIn(said["LeaderId"], ("101", "102", "103"))
        self.assertEqual({voter["id"] for voter in json.loads(said["CurrentVoters"])}, {101, 102, 103})
        self.assertEqual({observer["id"] for observer in json.loads(said["CurrentObservers"])}, {1, 2, 3})
        _, *rows = self.tool("kafka-metadata-quorum", "describe", "--replication").splitlines()
        roles = {fields[0]: fields[-1] for fields in map(str.split, rows)}
        self.assertEqual(roles.pop(said["LeaderId"]), "Leader")
        self.assertEqual(sorted(roles.values()), ["Follower"] * 2 + ["Observer"] * 3)

    def test_access_control(self) -> None:
        self.assertIn("SecurityDisabledException", self.refusal("kafka-acls", "--list"))

    def test_configurations_of_everything(self) -> None:
        brokers = self.tool("kafka-configs", "--describe", "--all", "--entity-type", "brokers")
        for broker in (1, 2, 3):
            self.assertIn(f"All configs for broker {broker} are:", brokers)
        self.assertIn("log.retention.ms=", brokers)
        self.tool("kafka-topics", "--create", "--topic", "described")
        topics = self.tool("kafka-configs", "--describe", "--all", "--entity-type", "topics")
        self.assertIn("All configs for topic described are:", topics)

    def homes(self, topic: str) -> dict[int, list[str]]:
        """Of each broker, its two directories: first the one that has partition 0."""
        said = self.tool("kafka-log-dirs", "--describe", "--topic-list", topic)
        [described] = [json.loads(line) for line in said.splitlines() if line.startswith("{")]
        homes = {}
        for broker in described["brokers"]:
            directories = sorted(broker["logDirs"], key=lambda directory: not directory["partitions"])
            homes[broker["broker"]] = [directory["logDir"] for directory in directories]
        return homes

    def test_replicas_move_between_disks(self) -> None:
        self.tool("kafka-topics", "--create", "--topic", "moved", "--partitions", "1", "--replication-factor", "3")
        described = self.tool("kafka-topics", "--describe", "--topic", "moved")
        replicas = [int(broker) for broker in re.search(r"Replicas: (\S+)", described)[1].split(",")]
        before = self.homes("moved")
        wish = {"topic": "moved", "partition": 0, "replicas": replicas, "log_dirs": [before[n][1] for n in replicas]}
        with tempfile.NamedTemporaryFile("w", suffix=".json") as plan:
            json.dump({"version": 1, "partitions": [wish]}, plan)
            plan.flush()
            file = ["--reassignment-json-file", plan.name]
            self.assertEqual(
                self.tool("kafka-reassign-partitions", *file, "--execute").count("moving log directory"), 3
            )

            def has_moved() -> bool:
                return self.tool("kafka-reassign-partitions", *file, "--verify").count("completed successfully") == 3

            self.wait_until(has_moved, "the replicas do not arrive")
            after = self.homes("moved")
            self.assertEqual(after, {broker: disks[::-1] for broker, disks in before.items()})

    def replicas(self, topic: str) -> dict[int, list[int]]:
        """The brokers that hold each partition, the preferred leader first."""
        described = self.tool("kafka-topics", "--describe", "--topic", topic)
        found = re.findall(r"Partition: (\d+)\s.*Replicas: (\S+)", described)
        return {int(partition): [int(broker) for broker in brokers.split(",")] for partition, brokers in found}

    def test_replicas_move_between_brokers(self) -> None:
        self.tool("kafka-topics", "--create", "--topic", "travels", "--partitions", "3", "--replication-factor", "2")
        before = self.replicas("travels")
        wanted = {partition: [6 - sum(brokers), brokers[0]] for partition, brokers in before.items()}
        wishes = [{"topic": "travels", "partition": index, "replicas": to} for index, to in wanted.items()]
        with tempfile.NamedTemporaryFile("w", suffix=".json") as plan:
            json.dump({"version": 1, "partitions": wishes}, plan)
            plan.flush()
            file = ["--reassignment-json-file", plan.name]
            begun = self.tool("kafka-reassign-partitions", *file, "--execute", "--throttle", "50000000")
            self.assertIn("Successfully started partition reassignments", begun)

            def is_complete() -> bool:
                said = self.tool("kafka-reassign-partitions", *file, "--verify")
                return said.count("is completed") == len(wishes) and "Clearing topic-level throttles" in said

            self.wait_until(is_complete, "the replicas do not arrive")
            self.assertEqual(self.replicas("travels"), wanted)
            throttled = self.tool("kafka-configs", "--describe", "--entity-type", "topics", "--entity-name", "travels")
            self.assertNotIn("throttled", throttled)
            cancelled = self.tool("kafka-reassign-partitions", *file, "--cancel")
            self.assertIn("None of the specified partition reassignments are active", cancelled)
            wishes[0]["replicas"] = [1, 99]
            plan.seek(0)
            json.dump({"version": 1, "partitions": wishes}, plan)
            plan.flush()
            self.assertIn("99", self.refusal("kafka-reassign-partitions", *file, "--execute"))
        self.assertIn("No partition reassignments found", self.tool("kafka-reassign-partitions", "--list"))

    def test_a_broker_that_is_gone_is_forgotten(self) -> None:
        # This tool wants its command before everything else.
        def cluster(command: str, *arguments: str) -> str:
            place = ["--bootstrap-server", self.cluster.bootstrap]
            ran = java_tools.run("kafka-cluster", command, *place, *arguments)
            return ran.stdout + ran.stderr

        def registered() -> set[str]:
            return set(re.findall(r"^(\d+) ", cluster("list-endpoints", "--include-fenced-brokers"), re.MULTILINE))

        self.cluster.kill(3)
        self.assertEqual(registered(), {"1", "2", "3"})
        self.assertIn("no longer registered", cluster("unregister", "--id", "3"))
        self.wait_until(lambda: registered() == {"1", "2"}, "it is still there")
        self.cluster.start()
        self.wait_until(lambda: registered() == {"1", "2", "3"}, "it does not come back")
        self.assertIn("BrokerIdNotRegistered", cluster("unregister", "--id", "77"))
