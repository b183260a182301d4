"""Moves a cluster from Kafka to Ottla, to a standby and back, and back to Kafka, with the manual's commands.

After each move it compares the records, the groups' positions and the rights, and then writes and consumes more.
"""

import contextlib
import json
import signal
from typing import Any

import pytest
from confluent_kafka import (
    Consumer,
    Producer,
    ShareConsumer,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import (
    AclBinding,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
)

from migration.clients import share_start
from support import java
from support.site import Kafka, Site, retry_until, values
from support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, pytest.mark.kafka]

USERS = ("mover", "app")
TOPICS = {"orders": {}, "jobs": {}, "payroll": {}, "users": {"cleanup.policy": "compact"}, "_schemas": {"cleanup.policy": "compact"}}
# Each consumer group is named after its protocol.
GROUPS = ("classic", "consumer")
ACLS = [
    ("mover", "allow", "read", "topic", "*"),
    ("mover", "allow", "describe_configs", "topic", "*"),
    ("mover", "allow", "describe", "broker", "kafka-cluster"),
    ("mover", "allow", "describe_configs", "broker", "kafka-cluster"),
    ("mover", "allow", "describe", "group", "*"),
    ("mover", "allow", "describe", "transactional_id", "*"),
    ("app", "allow", "read", "topic", "*"),
    ("app", "allow", "write", "topic", "orders"),
    ("app", "deny", "all", "topic", "payroll"),
]


def consumer_of(site: Site, group: str) -> contextlib.closing[Consumer]:
    settings = {"group.id": group, "group.protocol": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    return contextlib.closing(Consumer(site.client() | settings))


def positions(site: Site) -> dict[str, int]:
    found = {}
    for group in GROUPS:
        with consumer_of(site, group) as consumer:
            found[group] = consumer.committed([TopicPartition("orders", 0)], TIMEOUT)[0].offset
    return found


def rights(site: Site) -> dict[str, list[str]]:
    """What the broker lets the application do with each topic that it may see."""
    admin = AdminClient(site.client("app"))
    visible = sorted(TOPICS.keys() & admin.list_topics(timeout=TIMEOUT).topics.keys())
    described = admin.describe_topics(TopicCollection(visible), include_authorized_operations=True)
    return {topic: sorted(operation.name for operation in found.result().authorized_operations) for topic, found in described.items()}


def snapshot(site: Site) -> dict[str, Any]:
    return {"records": {topic: site.read(topic) for topic in TOPICS}, "positions": positions(site), "rights": rights(site)}


class Applications:
    """The clients, and what they have seen so far."""

    def __init__(self) -> None:
        self.orders: list[str] = []
        self.consumed = dict.fromkeys(GROUPS, 0)
        self.jobs = 0
        self.expected: dict[str, Any] = {}

    def run(self, site: Site, name: str) -> list[int]:
        """Writes and consumes, leaves some records unread, and returns the offsets that the share group got."""
        producer = Producer(site.client() | {"transactional.id": "checkout"})
        producer.init_transactions(TIMEOUT)
        for prefix, end in (("aborted", producer.abort_transaction), (name, producer.commit_transaction)):
            producer.begin_transaction()
            for value in values(prefix, 10):
                producer.produce("orders", value)
            producer.flush(TIMEOUT)
            end(TIMEOUT)
        self.orders += values(name, 10)
        site.produce("users", [name], key="kept")
        site.produce("users", [name, None], key=name)
        for group, done in self.consumed.items():
            with consumer_of(site, group) as consumer:
                consumer.subscribe(["orders"])
                records = consumer.consume(7, TIMEOUT)
                assert [record.value().decode() for record in records] == self.orders[done : done + 7], group
                consumer.commit(records[-1], asynchronous=False)
            self.consumed[group] += 7
        delivered: list[int] = []
        with contextlib.closing(ShareConsumer(site.client() | {"group.id": "workers"})) as worker:
            worker.subscribe(["jobs"])
            retry_until("jobs", lambda: delivered.extend(job.offset() for job in worker.poll(1)) or self.jobs - 1 in delivered)
            worker.commit_sync()
        assert set(delivered) >= set(range(self.jobs - 5, self.jobs)), f"jobs were skipped: {delivered}"
        self.add_jobs(site)
        self.expected = snapshot(site)
        return delivered

    def add_jobs(self, site: Site) -> None:
        site.produce("jobs", values("job", 5))
        self.jobs += 5

    def move_to(self, site: Site, name: str, may_repeat_jobs: bool = False) -> None:
        found = retry_until("the cluster's state", lambda: snapshot(site))
        for kind, expected in self.expected.items():
            assert found[kind] == expected, f"{name}: the {kind} are {found[kind]}, not {expected}"
        delivered = self.run(site, name)
        assert may_repeat_jobs or len(delivered) == 5, f"jobs were repeated: {delivered}"
        count = sum(map(len, found["records"].values()))
        print(f"{name}: {count} records, rights and positions {found['positions']} are equal; {len(delivered) - 5} jobs repeated", flush=True)


def prepare(kafka: Kafka) -> None:
    for topic, configs in TOPICS.items():
        kafka.create(topic, configs)
    acls = [AclBinding(kind, name, "literal", f"User:{user}", "*", operation, permission) for user, permission, operation, kind, name in ACLS]
    earliest = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    altered = kafka.admin.incremental_alter_configs([ConfigResource("group", "workers", incremental_configs=[earliest])])
    for future in (*altered.values(), *kafka.admin.create_acls(acls).values()):
        future.result()
    version = {"subject": "first", "version": 1}
    key = json.dumps({"keytype": "SCHEMA", **version, "magic": 1})
    kafka.produce("_schemas", [json.dumps({**version, "id": 1, "schema": '"int"', "deleted": False})], key=key)


def move_around(kafka: Kafka, east: Site, west: Site) -> None:
    applications = Applications()
    prepare(kafka)
    applications.add_jobs(kafka)
    applications.run(kafka, "Kafka")
    assert applications.expected["rights"].keys() == TOPICS.keys() - {"payroll"}

    source = ("--source-config", kafka.client_file("mover"))
    east.ottla("mirror", "check", *source)
    east.ottla("mirror", "create", "old", *source)
    east.ottla("mirror", "status", "old", "--wait-for-lag", 0)
    east.ottla("mirror", "promote", "old")
    east.ottla("mirror", "verify", *source)
    east.ottla("schemas", "adopt")
    kafka.stop()
    east.ottla("mirror", "delete", "old")
    # Kafka reports a share group's start offset as of an earlier acknowledgement.
    applications.move_to(east, "promoted", may_repeat_jobs=True)

    west.link(east)
    retry_until("the positions", lambda: positions(west) == positions(east) and share_start(west) == share_start(east))
    east.stop(signal.SIGKILL)
    west.mirror("failover", "--yes")
    west.ottla("schemas", "adopt")
    applications.move_to(west, "failed over")
    schema_id = west.register("second", "long")
    applications.expected = snapshot(west)

    east.start()
    west.turn("failback", east, "--yes")
    east.turn("reverse", west)
    applications.move_to(east, "reversed")
    assert [east.registry(f"/schemas/ids/{known}")["schema"] for known in (1, schema_id)] == ['"int"', '"long"']

    start = share_start(east)
    west.stop()
    east.stop()
    east.ottla("export", "kafka", "--ottla-dirs", east.data, "--log-dirs", kafka.data, "--replace-diverged")
    kafka.start()
    reset = ("--reset-offsets", "--group", "workers", "--topic", "jobs", "--to-offset", str(start), "--execute")
    output = kafka.tool("org.apache.kafka.tools.consumer.group.ShareGroupCommand", "--bootstrap-server", kafka.address, *reset)
    assert "Error" not in output, output
    applications.move_to(kafka, "exported")


def test_records_positions_and_rights_survive_every_move() -> None:
    settings = {f"share.coordinator.state.topic.{key}": 1 for key in ("num.partitions", "replication.factor", "min.isr")}
    with Kafka(java.broker_and_tools("4.4.0"), settings, USERS) as kafka, Site(users=USERS) as east, Site(users=USERS) as west:
        move_around(kafka, east, west)
