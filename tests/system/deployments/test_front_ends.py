"""What the commands and the console's calls report, and what they advise."""

import json
import os
import shutil
import subprocess
import tempfile
import unittest
import urllib.request
import zlib
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from own_cluster import free_base_port

from deployments.deployment import Deployment
from support.paths import ROOT
from support.waiting import TIMEOUT, wait_for

pytestmark = pytest.mark.slow

KEYS = [f"key-{number}" for number in range(20)]
KEYED_LINES = "".join(f"{key}\tvalue\n" for key in KEYS)


def rows(cluster: Deployment, line: str) -> Any:
    return cluster.rows(*line.split())


def call(cluster: Deployment, method: str, **request: object) -> Any:
    url = f"http://{cluster.address(1)}/api/ottla.v1.Admin/{method}"
    headers = {"Ottla-Console": "1", "Content-Type": "application/json"}
    with urllib.request.urlopen(urllib.request.Request(url, json.dumps(request).encode(), headers), timeout=TIMEOUT) as response:
        return json.load(response)


def produce(cluster: Deployment, line: str) -> str:
    """Writes 20 keys, and returns standard error."""
    return cluster.ottla("produce", *line.split(), "--key-separator=\t", text=KEYED_LINES, check=False).stderr


def is_traced(pid: int) -> bool:
    return all("TracerPid:\t0\n" not in status.read_text() for status in Path(f"/proc/{pid}/task").glob("*/status"))


class OneBroker(unittest.TestCase):
    cluster: Deployment

    @classmethod
    def setUpClass(cls) -> None:
        cluster = Deployment(brokers=1, settings={"ottla.tier.upload.interval.ms": 1000, "remote.log.manager.task.interval.ms": 200})
        (cluster.root / "bucket").mkdir()
        cluster.settings |= {"ottla.tier.url": cluster.root / "bucket", "group.initial.rebalance.delay.ms": 0}
        cls.cluster = cls.enterClassContext(cluster)

    def test_the_topic_list_has_remote_sizes(self) -> None:
        create = ["topics", "create", "archive", "--config=remote.storage.enable=true"]
        wait_for("a tiered topic", lambda: self.cluster.ottla(*create, check=False).returncode == 0)
        produce(self.cluster, "archive")

        def uploaded() -> list[str]:
            topics = call(self.cluster, "ListTopics", includeFigures=True)["topics"]
            return [topic["name"] for topic in topics if int(topic["figures"]["remoteBytes"])]

        self.assertEqual(wait_for("an upload", uploaded), ["archive"])

    def test_a_mirror_is_listed_with_its_state_and_explains_a_rejection(self) -> None:
        def expect(state: str) -> None:
            wait_for(state, lambda: [row["mirror"] for row in rows(self.cluster, "topics list") if row["mirror"]] == [state])

        with Deployment(brokers=1) as source:
            source.create("copied", [1])
            self.cluster.ottla("mirror", "create", "old", "--source-servers", source.bootstrap)
            expect("mirroring")
            self.assertIn("read-only mirror", produce(self.cluster, "copied"))
            source.kill(1)
            expect("stalled")
            self.cluster.ottla("mirror", "pause", "old")
            expect("paused")

    def test_a_deletion_has_times_at_once_and_only_advice_that_applies(self) -> None:
        for topic in ("kept", "gone"):
            self.cluster.create(topic, [1])
        self.assertIn("DELETED TOPIC", self.cluster.ottla("topics", "delete", "kept").stdout)
        self.assertNotIn(None, rows(self.cluster, "topics list --deleted")[0].values())
        self.cluster.ottla("configs", "alter", "--cluster", "--set=ottla.topic.undelete.ms=0")
        self.assertIn("for an hour, run `ottla configs alter", self.cluster.ottla("topics", "delete", "gone").stderr)

    def test_murmur2_agrees_with_kafkas_console_producer(self) -> None:
        def partitions(topic: str) -> dict[str, int]:
            lines = self.cluster.ottla("consume", topic, "--from-beginning", "--exit", "--output=json").stdout.splitlines()
            return {record["key"]: record["partition"] for record in map(json.loads, lines)}

        for topic in ("default", "profile", "java"):
            self.cluster.ottla("topics", "create", topic, "--partitions=3")
        self.assertEqual(produce(self.cluster, "default"), "")
        with mock.patch.dict(os.environ, XDG_CONFIG_HOME=str(self.cluster.root)):
            self.cluster.ottla("profiles", "set", "librdkafka", "-b", self.cluster.bootstrap, "--partitioner=crc32")
            self.assertEqual(produce(self.cluster, "profile --profile=librdkafka"), "")
        self.assertEqual(partitions("profile"), {key: zlib.crc32(key.encode()) % 3 for key in KEYS})
        self.cluster.tool("kafka-console-producer --topic java --property parse.key=true", text=KEYED_LINES)
        self.assertEqual(partitions("default"), partitions("java"))

    def test_a_consumer_gives_up_on_a_group_that_it_cannot_join(self) -> None:
        self.cluster.create("jobs", [1])
        consume = ["consume", "jobs", "--group=workers", "-b", self.cluster.bootstrap]
        member = self.enterContext(subprocess.Popen([self.cluster.binary, *consume, "-Xpartition.assignment.strategy=range"]))
        self.addCleanup(member.kill)
        wait_for("a member", lambda: any(row["assignment"] for row in rows(self.cluster, "groups describe workers")))
        self.assertIn("another --group", self.cluster.ottla(*consume, "-Xpartition.assignment.strategy=roundrobin", check=False).stderr)

    def test_mistakes_are_named(self) -> None:
        for line, words in [("topics list -b localhost", "has no port"), ("config describe --topic orders", "`ottla configs describe`")]:
            self.assertIn(words, self.cluster.ottla(*line.split(), check=False).stderr)

    def test_sizes_have_units_except_in_json(self) -> None:
        self.assertRegex(self.cluster.ottla("brokers", "describe").stdout, r"\d [KMGT]iB")
        self.assertIsInstance(rows(self.cluster, "brokers describe")[0]["free_bytes"], int)


class OwnClusters(unittest.TestCase):
    def test_a_dead_broker_is_not_reported_for_each_topic(self) -> None:
        with Deployment(brokers=2) as cluster:
            for topic, needed in {"a": 1, "b": 1, "c": 2, "d": 2}.items():
                cluster.create(topic, [1, 2], {"min.insync.replicas": needed})
            cluster.kill(2)
            expected = [
                "2 partitions of topics c, d reject records with acks=all: too few replicas are in sync.",
                "Broker 2 is down, which leaves topics a, b under-replicated.",
            ]

            def is_merged() -> bool:
                report = " ".join(cluster.ottla("doctor", "--interval=1", check=False).stdout.split())
                return all(problem in report for problem in expected) and "partition 0 of" not in report.lower()

            wait_for("two problems", is_merged)
            subjects = {found["subject"] for found in rows(cluster, "doctor --interval=1")["findings"]}
            self.assertLessEqual({f"topic {name}" for name in "abcd"}, subjects)
            self.assertEqual({found["topic"] for found in call(cluster, "DescribeHealth")["problems"]}, {"", *"abcd"})

    def test_the_advice_for_an_internal_topic_with_one_replica_works(self) -> None:
        with Deployment(settings={"offsets.topic.replication.factor": 1, "group.initial.rebalance.delay.ms": 0}) as cluster:

            def advice() -> list[str]:
                notes = rows(cluster, "doctor --interval=1")["notes"]
                return [note["next_step"].split("`")[1] for note in notes if note["subject"] == "topic __consumer_offsets"]

            cluster.create("jobs", [1])
            cluster.ottla("consume", "jobs", "--group=workers", "--exit")
            cluster.ottla(*wait_for("a note", advice)[0].split()[1:])
            wait_for("three replicas", lambda: len(rows(cluster, "topics describe __consumer_offsets")[0]["isr"]) == 3)
            # A broker reuses its health report for a moment.
            wait_for("no note", lambda: not advice())

    def test_the_advice_for_a_controller_with_a_lost_disk_works(self) -> None:
        with Deployment(brokers=1, controllers=3) as cluster:

            def states() -> dict[tuple[str, bool], int]:
                return {(row["state"], row["reachable"]): row["node"] for row in rows(cluster, "cluster describe")}

            wait_for("three known disks", lambda: sum(bool(row["directory"]) for row in rows(cluster, "quorum status")[:3]) == 3)
            cluster_id = wait_for("the cluster", lambda: rows(cluster, "cluster describe"))[0]["cluster"]
            lost = wait_for("a standby", lambda: states().get(("standby", True)))
            cluster.kill(lost)
            wait_for("an unreachable controller", lambda: states().get(("standby", False)) == lost)
            shutil.rmtree(cluster.home(lost))
            cluster.start(lost)
            cluster.expect_refusal(lost, "--no-initial-controllers")
            config = cluster.root / f"{lost}.properties"
            cluster.ottla("format", f"--cluster-id={cluster_id}", "--no-initial-controllers", "--config", config)
            cluster.start(lost)
            wait_for("the new controller", lambda: cluster.log(lost).count("controller listening") == 2)
            advice = f"`ottla quorum replace {lost} {cluster.internal_address(lost)}`"
            wait_for("the advice", lambda: advice in cluster.ottla("doctor", "--before-restart", "--json", check=False).stdout)
            self.assertEqual(cluster.ottla("doctor", "--before-restart", check=False).returncode, 1)
            output = cluster.ottla("quorum", "replace", lost, cluster.internal_address(lost)).stdout
            self.assertIn("is now a voter", output)
            self.assertNotIn("stop it", output)

    def test_a_stalled_or_failed_disk_of_an_idle_node_prevents_a_restart(self) -> None:
        with Deployment(brokers=1, controllers=3) as cluster:

            def doctor() -> subprocess.CompletedProcess[str]:
                return cluster.ottla("doctor", "--before-restart", check=False)

            for node, effect, problem in (
                (1, "delay_enter=600s", "has waited .* for its disk"),
                (101, "delay_enter=600s", "has waited .* for its disk"),
                (102, "delay_enter=3200ms", "has waited .* for its disk"),
                (103, "error=EIO", "cannot write to .* Input/output error"),
            ):
                wait_for("a healthy cluster", lambda: cluster.is_healthy("--before-restart"))
                pid = cluster.processes[node].pid
                fault = ["strace", "-f", "-qq", "-o", os.devnull, "--trace=fsync", f"--inject=fsync:{effect}", "-p", str(pid)]
                with subprocess.Popen(fault) as strace:
                    try:
                        wait_for("strace", lambda pid=pid: is_traced(pid))
                        report = doctor()
                    finally:
                        strace.terminate()
                self.assertNotEqual(report.returncode, 0)
                self.assertRegex(report.stdout, f" {node} {problem}")

    def test_the_start_script_keeps_settings_and_a_probe_of_its_tls_port_is_no_warning(self) -> None:
        def run(*command: object) -> str:
            return subprocess.run(list(map(str, command)), capture_output=True, text=True, check=True).stdout

        data, ottla = Path(self.enterContext(tempfile.TemporaryDirectory())), os.environ["OTTLA_BIN"]
        port = free_base_port()
        start = [ROOT / "scripts/start-cluster.sh", "--data", data, "--base-port", port, "--brokers", 1, "--controllers", 1, "--secure"]
        self.addCleanup(run, ROOT / "scripts/stop-cluster.sh", "--data", data)
        run(*start, "--set", "log.retention.ms=-1", "--set", "num.partitions=2", "--set", "broker.rack=a\\nb c")
        run(ROOT / "scripts/stop-cluster.sh", "--data", data)
        run(*start, "--set", "num.partitions=3", "--set", "listener.name.ssl.ssl.client.auth=requested")
        run(ottla, "healthcheck", "--address", f"127.0.0.1:{port}", "--wait", TIMEOUT * 1000)
        admin = ["-b", f"127.0.0.1:{port}", "--command-config", data / "certificates/admin.properties", "--output=json"]
        values = {row["key"]: row["value"] for row in json.loads(run(ottla, "configs", "describe", "--broker=1", *admin))}
        self.assertEqual([values[key] for key in ("log.retention.ms", "num.partitions", "broker.rack")], ["-1", "3", "a\\nb c"])
        self.assertNotIn("PLAINTEXT client", (data / "logs/broker-1.log").read_text())

    def test_the_start_script_refuses_the_ports_of_another_cluster(self) -> None:
        def script(name: str, data: str, *options: object) -> subprocess.CompletedProcess[str]:
            command = [ROOT / f"scripts/{name}-cluster.sh", "--data", root / data, *options]
            return subprocess.run(list(map(str, command)), capture_output=True, text=True, check=False)

        def start(data: str, port: int) -> subprocess.CompletedProcess[str]:
            self.addCleanup(script, "stop", data)
            return script("start", data, "--base-port", port, "--brokers", 1, "--controllers", 1)

        root, port = Path(self.enterContext(tempfile.TemporaryDirectory())), free_base_port()
        self.assertEqual(start("first", port).returncode, 0)
        refused = start("second", port)
        self.assertEqual((refused.returncode, refused.stdout), (1, ""))
        self.assertIn(f"port {port}, which broker-1 needs, is in use", refused.stderr)
        self.assertEqual(start("second", free_base_port()).returncode, 0)
        self.assertEqual(start("first", port).returncode, 0)
