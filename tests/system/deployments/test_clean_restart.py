"""A cluster with all features is restarted cleanly. Its logs, doctor and metrics must raise no alarm."""

import contextlib
import json
import re
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import requests
from confluent_kafka import AcknowledgeType, Consumer, ShareConsumer, TopicPartition
from identity_provider import IdentityProvider

from access.test_connect import mock_worker
from deployments.secured import admin_login, key_store, secured_settings, sign_in_provider
from support import wire
from support.paths import ROOT
from support.site import Site
from support.waiting import TIMEOUT, wait_for
from tables.rest_catalog import rest_catalog
from tiering.tiered import TieredCluster

STREAMS_GROUP_HEARTBEAT = 88
TABLES = ("events", "profiles")
FILE = """
policies:
  - {prefix: "", config: {partitions.max: 100}}
topics:
  - {name: archive, partitions: 3, config: {remote.storage.enable: true, local.retention.ms: 1}}
  - {name: events, partitions: 1, config: {ottla.iceberg.mode: json, ottla.iceberg.target.lag.ms: 200}}
  - name: profiles
    partitions: 1
    config: {cleanup.policy: compact, ottla.iceberg.mode: json, ottla.iceberg.rows: latest, ottla.iceberg.target.lag.ms: 200}
  - {name: payments, partitions: 1, config: {confluent.value.schema.validation: true}}
  - {name: balances, partitions: 1, config: {cleanup.policy: compact, remote.storage.enable: true}}
  - {name: later, partitions: 1, config: {ottla.delivery.delay.ms: 3600000, ottla.deletion.protection: true}}
  - {name: deleted, partitions: 1}
  - {name: jobs, partitions: 1}
  - {name: web, partitions: 1}
  - {name: dlq.jobs, partitions: 1, config: {errors.deadletterqueue.group.enable: true}}
groups:
  - {name: workers, config: {share.auto.offset.reset: earliest, errors.deadletterqueue.topic.name: dlq.jobs}}
"""


class FullCluster(TieredCluster):
    """Every node is a broker and a controller, in a rack of its own."""

    def __init__(self, nodes: int, provider: IdentityProvider, services: dict[str, object]) -> None:
        """`services` has the settings for the servers that the nodes call."""
        super().__init__(nodes, controllers=0)
        self.provider = provider
        self.secure = {node: f"127.0.0.1:{self.reserve_port()}" for node in self.brokers}
        self.voters = {node: f"127.0.0.1:{self.reserve_port()}" for node in self.brokers}
        self.settings |= secured_settings(self) | services | {
            "ottla.rest.proxy.enable": "true",
            "process.roles": "broker,controller",
            "controller.quorum.voters": ",".join(f"{node}@{address}" for node, address in self.voters.items()),
            "default.replication.factor": nodes,
            "offsets.topic.replication.factor": nodes,
            "transaction.state.log.replication.factor": nodes,
            "transaction.state.log.min.isr": min(nodes, 2),
            "group.initial.rebalance.delay.ms": 0,
            "ottla.tier.url": self.root / "store",
            "ottla.tier.min.free.disk.percent": 0,
            "remote.log.manager.task.interval.ms": 500,
            "ottla.tier.backup.users": "true",
            "ottla.sasl.oauthbearer.allowed.super.users": "admin",
            "ottla.metrics.kafka.names.enable": "true",
        }

    def launch(self) -> None:
        cluster_id = self.ottla("random-cluster-id").stdout.strip()
        self.ottla("format-quorum", f"--cluster-id={cluster_id}", *(f"{node}={self.home(node)}" for node in self.brokers))
        self.resume()
        self.wait_for_store()

    def start(self, *nodes: int) -> None:
        for node in nodes:
            listeners = f"PLAINTEXT://{self.address(node)},INTERNAL://{self.internal_address(node)},CONTROLLER://{self.voters[node]}"
            listeners += f",SECURE://{self.secure[node]}"
            self.settings |= {"listeners": listeners, "broker.rack": f"rack-{node}"} | key_store(self, node)
            self.settings["ottla.journal.dir"] = self.root / f"journal-{node}"
            self.settings["ottla.journal.dir"].mkdir(exist_ok=True)
            super().start(node)

    def join_streams_group(self, epoch: int) -> bool:
        """Joins with epoch 0 or leaves with -1, with a topology that reads `events`. No Python client has this request."""

        def text(value: str) -> bytes:
            return bytes([len(value) + 1]) + value.encode()

        topology = b"\1" + struct.pack(">i", 0) + b"\2" + text("0") + b"\2" + text("events") + b"\1" * 5 + b"\0\0"
        request = struct.pack(">hhih", STREAMS_GROUP_HEARTBEAT, 0, 1, -1) + b"\0" + text("counter") + text("member")
        request += struct.pack(">ii", epoch, 0) + b"\0\0" + struct.pack(">i", 30_000)
        request += (topology + b"\1\1\1" if epoch == 0 else b"\xff\0\0\0") + text("process") + b"\xff\0\0\0\0\0"
        responses = (wire.exchange(self.address(node), request) for node in self.brokers)
        return any(response and response[9:11] == b"\0\0" for response in responses)

    def post_signed_in(self, node: int, path: str, body: object, media_type: str = "application/json") -> Any:
        token = self.provider.token("admin", iss=self.settings["ottla.oidc.issuer"])
        headers = {"Authorization": f"Bearer {token}", "Content-Type": media_type, "Ottla-Console": "1"}
        url = f"https://{self.secure[node]}{path}"
        response = requests.post(url, json=body, headers=headers, verify=str(self.root / "ca/ca.pem"), timeout=TIMEOUT)
        assert response.ok, response.text
        return response.json()

    def use_secure_listener(self, node: int) -> None:
        """Logs in with a password over Kafka's protocol, and with a token to the REST proxy and the console's page for Connect."""
        login = self.write_properties("admin", admin_login(self.root))
        self.ottla("produce", "web", "--bootstrap-server", self.secure[node], "--command-config", login, text="record\n")
        self.post_signed_in(node, "/topics/web", {"records": [{"value": 1}]}, "application/vnd.kafka.json.v2+json")
        # The instance is left open, as an application would leave it during a restart.
        self.post_signed_in(node, "/consumers/site", {"format": "json"}, "application/vnd.kafka.v2+json")
        assert self.post_signed_in(node, "/api/ottla.v1.Admin/ListConnectors", {"cluster": "main"})["connectors"]

    def turn_everything_on(self, source: Site) -> None:
        self.ottla("configs", "alter", "--cluster", "--set", "ottla.audit.topic.enable=true")
        self.ottla("apply", "-f", "-", text=FILE)
        self.ottla("configs", "alter", "--topic", "archive", "--set", "ottla.leader.racks=rack-1")
        self.ottla("quotas", "set", "--user-defaults", "producer_byte_rate=100000000")
        self.ottla("acls", "add", "--principal", "User:analyst", "--operation", "read", "--topic", "events")
        self.produce("deleted", [(b"key", b"1")])
        self.ottla("topics", "delete", "deleted")
        self.register("payments-value", "amount")
        source.create("copied")
        self.ottla("mirror", "create", "dr", "--source-servers", source.address, "--topics", "copied", "--skip-acls", "--skip-quotas")

    def use_everything(self, source: Site) -> None:
        """Returns once every feature has handled new records, so that its background work has run too."""
        source.produce("copied", ["record"])
        for topic in (*TABLES, "jobs", "balances", "later"):
            self.produce(topic, [(b"key", b"1")])
        self.produce("payments", [(b"key", b"\0\0\0\0\1\2")])
        producer = self.transactional("writer")
        producer.begin_transaction()
        producer.produce("archive", b"record", partition=0)
        producer.commit_transaction(TIMEOUT)
        with contextlib.closing(Consumer(self.client | {"group.id": "billing"})) as consumer:
            consumer.commit(offsets=[TopicPartition("payments", 0, self.list_offset("payments", -1))], asynchronous=False)
        with contextlib.closing(ShareConsumer(self.client | {"group.id": "workers", "share.acknowledgement.mode": "explicit"})) as worker:
            worker.subscribe(["jobs"])
            for job in wait_for("a job", lambda: [record for record in worker.poll(0.5) or [] if not record.error()]):
                worker.acknowledge(job, AcknowledgeType.REJECT)
            worker.commit_sync()
        wait_for("the dead letter", lambda: self.list_offset("dlq.jobs", -1) == self.list_offset("jobs", -1))
        for epoch in (0, -1):
            wait_for("the streams group", lambda epoch=epoch: self.join_streams_group(epoch))
        for topic in TABLES:
            wait_for(f"the table of {topic}", lambda topic=topic: self.rows("tables", "describe", topic).get("lag_offsets") == 0)
            if "ottla.iceberg.catalog.url" in self.settings:
                wait_for("the catalog", lambda topic=topic: self.rows("tables", "describe", topic)["publication"]["is_current"])
        for node in self.brokers:
            self.use_secure_listener(node)
        self.ottla("mirror", "status", "dr", "--wait-for-lag", 0)
        self.ottla("tier", "upload")

    def findings(self) -> set[str]:
        """The doctor's problems. Low free space depends on the machine."""
        report = json.loads(self.ottla("doctor", "--json", check=False).stdout)
        found = {finding["problem"] for finding in report["findings"]}
        return {problem for problem in found if not problem.endswith("% free.")} | set(map(str, report["unchecked"]))

    def alerting_metrics(self) -> Iterator[str]:
        """The samples that satisfy a shipped alert's comparison of a metric with 0 or 1."""
        rules = re.findall(r"(ottla_\w+)(?:\[\w+\])?\)* (> 0|== 0|== 1)(?![.\d]| *\))", (ROOT / "deploy/alerts.yml").read_text())
        assert ("ottla_tier_store_available", "== 0") in rules
        for node in self.brokers:
            for name, value in re.findall(r"^(\w+)(?:\{.*\})? (\S+)$", self.http_get(node, "/metrics"), re.MULTILINE):
                comparison = "== 0" if float(value) == 0 else "> 0"
                if (name, comparison) in rules or float(value) == 1 and (name, "== 1") in rules:
                    yield f"{name} is {value} on node {node}"

    def warnings(self) -> set[str]:
        return {line for node in self.brokers for line in self.log(node).splitlines() if re.search(r"\b(WARN|ERROR)\b", line)}


@contextlib.contextmanager
def full_cluster(nodes: int, has_catalog: bool, folder: Path) -> Iterator[FullCluster]:
    with sign_in_provider(folder / "issuer") as (provider, services), mock_worker() as worker, contextlib.ExitStack() as stack:
        services["ottla.connect.urls"] = f"main={worker.url}/main"
        if has_catalog:
            services |= stack.enter_context(rest_catalog(folder)).settings
        yield stack.enter_context(FullCluster(nodes, provider, services))


# The external catalog needs Java.
@pytest.mark.parametrize(("nodes", "has_catalog"), [(1, False), pytest.param(3, True, marks=pytest.mark.slow)])
def test_a_clean_restart_raises_no_alarm(nodes: int, has_catalog: bool, tmp_path: Path) -> None:
    with Site() as source, full_cluster(nodes, has_catalog, tmp_path) as cluster:
        cluster.turn_everything_on(source)
        cluster.use_everything(source)
        # All nodes restart together, and then one at a time.
        for restarted in [cluster.brokers, *([node] for node in cluster.brokers if nodes > 1)]:
            cluster.stop(*restarted)
            assert [cluster.processes[node].returncode for node in restarted] == [0] * len(restarted)
            cluster.resume()
            assert cluster.findings() == set()
            # The peers' gauges of the ISRs rightly show the node's absence, until their next update.
            assert [sample for sample in cluster.alerting_metrics() if nodes == 1 or "_replica_manager_under_" not in sample] == []
            cluster.use_everything(source)
            assert [table["problem"] for table in cluster.rows("tables", "list")] == [None] * len(TABLES)
            assert cluster.findings() == set()
            wait_for("quiet metrics", lambda: not list(cluster.alerting_metrics()))
        assert cluster.warnings() == set()
