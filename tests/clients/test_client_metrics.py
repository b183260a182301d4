"""Client telemetry (KIP-714): subscriptions made with Kafka's tools, and the metrics that real clients push."""

import json
import os
import unittest
import urllib.request
from typing import Any

import java_tools
from cluster import PATIENCE, QUIET, wait_until
from confluent_kafka import Producer
from own_cluster import OwnCluster

_HOSTILE = 'rd "quoted"\\ <b>'


@unittest.skipUnless(os.environ.get("CLIENTS_FULL"), "only in the full form: tests/clients/run.sh --full")
class ClientMetricsTest(unittest.TestCase):
    cluster: OwnCluster

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = OwnCluster(brokers=2, controllers=1, settings=["offsets.topic.replication.factor=1"])
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()

    def tool(self, name: str, *arguments: str) -> str:
        return str(java_tools.output(name, "--bootstrap-server", self.cluster.bootstrap, *arguments))

    def subscribe(self, name: str, metrics: str, match: str) -> None:
        self.tool("kafka-client-metrics", "--alter", "--name", name, "--metrics", metrics, "--interval", "500", "--match", match)

    def series(self, *parts: str) -> dict[str, float]:
        """The series of both brokers that contain all of `parts`."""
        both = self.cluster.metrics(1) | self.cluster.metrics(2)
        return {name: value for name, value in both.items() if all(part in name for part in parts)}

    def describe(self, broker: int, instance: str = "") -> Any:
        """What the console's Clients page gets from a broker."""
        address = self.cluster.bootstrap.split(",")[broker - 1]
        body = json.dumps({"clientInstanceId": instance}).encode()
        headers = {"Content-Type": "application/json", "Ottla-Console": "1"}
        request = urllib.request.Request(f"http://{address}/api/ottla.v1.Admin/DescribeClientMetrics", body, headers)
        with urllib.request.urlopen(request, timeout=PATIENCE) as response:
            return json.load(response)

    def tearDown(self) -> None:
        errors = self.series("ottla_telemetry_pushes_total")
        self.assertFalse([name for name in errors if "INVALID" in name or "TOO_LARGE" in name], errors)

    def test_kafkas_tools_manage_subscriptions(self) -> None:
        self.subscribe("tools", "a.,b.", "client_id=nobody")
        self.assertIn("tools", self.tool("kafka-client-metrics", "--list").split())
        entity = ("--entity-type", "client-metrics", "--entity-name", "tools")
        self.tool("kafka-configs", "--alter", *entity, "--add-config", "interval.ms=7000")
        self.assertIn("interval.ms=7000", self.tool("kafka-configs", "--describe", *entity))
        self.assertIn("metrics=a.,b.", self.tool("kafka-client-metrics", "--describe", "--name", "tools"))
        bootstrap = ("--bootstrap-server", self.cluster.bootstrap)
        refused = java_tools.run("kafka-client-metrics", *bootstrap, "--alter", "--name", "tools", "--match", "client=a")
        self.assertIn("selector=pattern", refused.stdout + refused.stderr)
        self.tool("kafka-client-metrics", "--delete", "--name", "tools")
        self.assertNotIn("tools", self.tool("kafka-client-metrics", "--list").split())

    def test_librdkafka_pushes(self) -> None:
        self.subscribe("rd", "*", "client_id=rd.*")
        producers = [
            Producer({"bootstrap.servers": self.cluster.bootstrap, "client.id": name, "log_level": QUIET})
            for name in (_HOSTILE, "unmatched")
        ]
        for producer in producers:
            producer.produce("t", b"v")
            self.assertEqual(producer.flush(PATIENCE), 0)
        label = r'client_id="rd \"quoted\"\\ <b>"'
        wait_until(lambda: self.series(label, "producer.connection.creation.total"), "librdkafka's metrics appear")
        self.assertTrue(self.series("ottla_client_info", label, 'software_name="confluent-kafka-python"'))
        self.assertFalse(self.series('client_id="unmatched"'))
        # Each broker lists the clients of both.
        for broker in (1, 2):
            client = next(client for client in self.describe(broker)["clients"] if client["clientId"] == _HOSTILE)
            values = self.describe(broker, client["clientInstanceId"])["clients"][0]["values"]
            self.assertIn("org.apache.kafka.producer.connection.creation.total", [value["name"] for value in values])

    def test_java_pushes_cumulative_counters(self) -> None:
        self.subscribe("java", "org.apache.kafka.producer.record.", "client_software_name=apache-kafka-java")
        load = ("--topic", "t", "--record-size", "10", "--throughput", "60", "--command-property", "client.id=java")
        # A client that closes sends a last push, which `tearDown` checks.
        self.tool("kafka-producer-perf-test", *load, "--num-records", "120")
        producer = java_tools.Running("kafka-producer-perf-test", "--bootstrap-server", self.cluster.bootstrap, *load, "--num-records", "1000000")
        self.addCleanup(producer.kill)
        # One push covers about 30 records, so a larger value is a running total.
        sent = ("ottla_client_metric_total", 'client_id="java"', 'metric="org.apache.kafka.producer.record.send.total"')
        wait_until(lambda: max(self.series(*sent).values(), default=0) > 150, "the Java client's counter passes 150")
        names = self.series("ottla_client_metric_", 'client_id="java"')
        self.assertEqual([name for name in names if 'metric="org.apache.kafka.producer.record.' not in name], [])
