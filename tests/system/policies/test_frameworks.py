"""Kafka Streams, Kafka Connect and dead letters under the manual's example policy."""

import contextlib
import json
from collections.abc import Iterator

import pytest
from running import Running

from policies.tenants import logs, shared_cluster
from queues.commands import ottla, produce, program
from support import java
from support.cluster import Cluster
from support.launcher import http_get
from support.waiting import poll

pytestmark = [pytest.mark.slow, pytest.mark.kafka]

START_SECONDS = 240
UNLIMITED = 'max.retention.ms is 2592000000 (30d) for the prefix "payments.", but retention.ms is -1 (unlimited)'


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with shared_cluster({"errors.deadletterqueue.auto.create.topics.enable": "true"}) as started:
        yield started


@contextlib.contextmanager
def running(command: list[str]) -> Iterator[Running]:
    process = Running(command)
    try:
        yield process
    finally:
        process.kill()


def wait_for_log(cluster: Cluster, text: str) -> None:
    assert poll(lambda: text in logs(cluster), START_SECONDS), f"no broker has logged {text!r}"
    print(next(line for line in logs(cluster).splitlines() if text in line))


@pytest.mark.parametrize("protocol", ["streams", "classic"])
def test_streams_starts_under_the_longer_prefix_only(cluster: Cluster, protocol: str) -> None:
    lines, counts = f"payments.{protocol}-lines", f"payments.{protocol}-counts"
    for topic in (lines, counts):
        ottla(cluster, f"topics create {topic} -p 1")
    produce(cluster, lines, ["one two"])

    def application(name: str) -> list[str]:
        settings = {"bootstrap.servers": cluster.bootstrap, "application.id": name, "group.protocol": protocol, "state.dir": cluster.root}
        return program("StreamsCounter", lines, counts, *(f"{key}={value}" for key, value in settings.items()))

    with running(application(f"payments.{protocol}-counter")) as rejected:
        if protocol == "streams":
            wait_for_log(cluster, "payments.streams-counter-counts-repartition would violate a topic policy")
        else:
            assert poll(lambda: any(UNLIMITED in line for line in rejected.lines + rejected.log), START_SECONDS), rejected.log[-20:]
    with running(application(f"payments.streams.{protocol}")) as accepted:
        assert poll(lambda: {b"one", b"two"} <= {record.key for record in cluster.read(counts)}, START_SECONDS), accepted.log[-20:]
    assert len(cluster.state(f"payments.streams.{protocol}-counts-repartition").replicas) == 3
    print(ottla(cluster, "policies list --prefix payments."))


def test_connect_starts_with_its_default_topics(cluster: Cluster) -> None:
    address = f"127.0.0.1:{cluster.reserve_port()}"
    settings = {
        "bootstrap.servers": cluster.bootstrap,
        "listeners": f"http://{address}",
        "group.id": "payments.connect",
        "plugin.discovery": "service_load",
        **{f"{part}.converter": "org.apache.kafka.connect.storage.StringConverter" for part in ("key", "value")},
        **{f"{store}.storage.topic": f"payments.connect-{store}s" for store in ("config", "offset", "status")},
    }
    worker = ["org.apache.kafka.connect.cli.ConnectDistributed", str(cluster.write_properties("worker", settings))]
    with running([*java.JAVA, "-cp", f"{java.client_jars()}/*", *worker]) as process:
        health = poll(lambda: process.has_ended() or http_get(address, "/health"), START_SECONDS)
        assert isinstance(health, str) and json.loads(health)["status"] == "healthy", process.log[-20:]
        print(f"Connect: {health}")
    topics = [row for row in cluster.rows("topics", "list") if row["topic"].startswith("payments.connect-")]
    assert sum(row["partitions"] for row in topics) == 31
    assert cluster.rows("policies", "list", "--violations") == []


def test_a_dead_letter_waits_until_the_policy_allows_its_topic(cluster: Cluster) -> None:
    def allow_partitions(count: int) -> None:
        cluster.ottla("apply", "-f", "-", text=f"policies: [{{prefix: dlq., config: {{partitions.max: {count}}}}}]")

    allow_partitions(0)
    ottla(cluster, "topics create payments.jobs -p 1")
    settings = ("share.auto.offset.reset=earliest", "share.delivery.count.limit=2", "errors.deadletterqueue.topic.name=dlq.payments")
    cluster.ottla("configs", "alter", "--group", "payments.workers", *(f"--set={setting}" for setting in settings))
    produce(cluster, "payments.jobs", ["poison"])
    with running(program("FailingWorker", cluster.bootstrap, "payments.workers", "payments.jobs")):
        wait_for_log(cluster, "topic dlq.payments would violate a topic policy: partitions.max is 0")
        allow_partitions(1)
        assert poll(lambda: "dlq.payments" in cluster.states() and cluster.read("dlq.payments"), START_SECONDS)
