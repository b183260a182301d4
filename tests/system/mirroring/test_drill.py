"""The manual's failover and failback, for a cluster that uses every kind of state at once. The commands are read from the manual."""

import contextlib
import json
import re
import shlex
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import AcknowledgeType, Consumer, KafkaError, Producer, ShareConsumer, TopicPartition
from identity_provider import AUDIENCE, ISSUER, LIFETIME, IdentityProvider

from support.site import Site, retry_until, values
from support.waiting import TIMEOUT

pytestmark = pytest.mark.slow

MANUAL = Path(__file__).parents[3] / "docs" / "disaster-recovery.md"
CLAIM = "ottla.acl.groups.claim=groups"
TOPICS = ("orders", "changes", "jobs", "dlq.jobs", "payments")
CHANGES, ERASED = 50, 7
CLUSTER_FILE = """
topics:
  - {name: orders, partitions: 1, config: {confluent.value.schema.validation: true}}
  - {name: changes, config: {cleanup.policy: compact, ottla.iceberg.mode: key_value, ottla.iceberg.target.lag.ms: 100}}
  - {name: reminders, config: {ottla.delivery.delay.ms: 1h}}
  - {name: jobs}
  - {name: dlq.jobs, config: {errors.deadletterqueue.group.enable: true}}
  - {name: payments, config: {retention.ms: 30d}}
groups:
  - name: workers
    config:
      share.auto.offset.reset: earliest
      share.isolation.level: read_committed
      ottla.share.retry.backoff.ms: 100
      errors.deadletterqueue.topic.name: dlq.jobs
      errors.deadletterqueue.copy.record.enable: true
users:
  - {name: shop, passwordFile: password}
acls:
  - {principal: "Group:accounting", resourceType: topic, name: payments, operations: [write]}
  - {principal: "Group:contractors", resourceType: topic, name: payments, operations: [all], permission: deny}
  - {principal: "User:shop", resourceType: group, name: workers, operations: [read]}
quotas:
  - {user: shop, config: {producer_byte_rate: 1MiB}}
"""


class Drill:
    def __init__(self, east: Site, west: Site, provider: IdentityProvider, file: Path) -> None:
        self.east, self.west, self.provider, self.file = east, west, provider, file

    def follow(self, heading: str) -> str:
        """Runs the commands under one of the manual's headings, and returns their output."""
        section = MANUAL.read_text().split(f"\n## {heading}\n")[1]
        output = ""
        for line in re.findall(r"```sh\n(.*?)```", section, re.DOTALL)[0].splitlines():
            names = {"east-1:9092": self.east.address, "west-1:9092": self.west.address, "cluster.yaml": str(self.file)}
            arguments = [names.get(word, word) for word in shlex.split(line, comments=True)[1:]]
            if arguments[:2] in (["mirror", "failover"], ["mirror", "failback"]):
                arguments.append("--yes")
            result = self.west.run(arguments, "")
            print(f"$ {line}\n{result.stdout}{result.stderr}")
            assert result.returncode == 0, line
            output += result.stdout + result.stderr
        return output

    def may_pay(self, site: Site, *groups: str) -> bool:
        token = self.provider.token("carol", groups=list(groups))
        login = {"sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: (token, time.time() + LIFETIME)}
        settings = {key: value for key, value in site.client("eve").items() if key not in ("sasl.username", "sasl.password")}
        return produce(settings | login, "payments", b"paid") is None

    def expect_behaviour(self, site: Site, label: str, schema_id: int) -> None:
        """Uses each feature once. It adds a job, a dead letter, an order, a payment and a reminder."""
        site.produce("jobs", [f"job {label}"])
        assert reject_jobs(site, f"job {label}") == [f"job {label}"], "neither a finished nor an aborted job is delivered"
        retry_until("the dead letter", lambda: f"job {label}".encode() in [value for _, _, value in site.read("dlq.jobs")])
        assert produce(site.client(), "orders", b"no schema id") is not None
        assert produce(site.client(), "orders", b"\0" + schema_id.to_bytes(4, "big") + b"\x02") is None
        assert (self.may_pay(site, "accounting"), self.may_pay(site, "accounting", "contractors")) == (True, False)
        site.produce("reminders", [label])
        assert reminders(site)["due"] == 0 < reminders(site)["stored"]


def produce(settings: dict[str, Any], topic: str, value: bytes) -> KafkaError | None:
    producer, errors = Producer(settings), []
    producer.produce(topic, value, partition=0, on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT)
    return errors[0]


def reject_jobs(site: Site, last: str) -> list[str]:
    """Rejects every job up to `last`, and returns them."""
    rejected: list[str] = []
    settings = {"bootstrap.servers": site.address, "group.id": "workers", "share.acknowledgement.mode": "explicit", "log_level": 0}
    with contextlib.closing(ShareConsumer(settings)) as worker:
        worker.subscribe(["jobs"])

        def has_last() -> bool:
            for record in (record for record in worker.poll(0.5) or [] if not record.error()):
                rejected.append(record.value().decode())
                worker.acknowledge(record, AcknowledgeType.REJECT)
            worker.commit_sync()
            return last in rejected

        retry_until("the job", has_last)
    return rejected


def begin(site: Site, topic: str, value: str) -> Producer:
    producer = Producer(site.client() | {"transactional.id": "shop", "transaction.timeout.ms": 600_000})
    producer.init_transactions(TIMEOUT)
    producer.begin_transaction()
    producer.produce(topic, value, partition=0)
    assert producer.flush(TIMEOUT) == 0
    return producer


def rows(site: Site, *arguments: str) -> Any:
    return json.loads(site.run([*arguments, "--output", "json"], site.address).stdout)


def table_with(site: Site, count: int) -> dict[str, Any]:
    def described() -> Any:
        table = rows(site, "tables", "describe", "changes")
        return table.get("lag_offsets") == 0 and (table.get("rows") or 0) >= count and table

    table = retry_until(f"a table with {count} rows", described)
    assert table["rows"] == count, table
    return table


def positions(site: Site) -> dict[tuple[str, str], int]:
    return {(row["group"], row["topic"]): row["committed_offset"] for row in rows(site, "groups", "lag")}


def reminders(site: Site) -> dict[str, int]:
    """A consumer's end offset is that of the first waiting record. A monitor's is the log's."""
    ends = {}
    for name, client_id in (("due", "reader"), ("stored", "ottla-monitor")):
        with contextlib.closing(Consumer(site.client() | {"group.id": "reader", "client.id": client_id})) as consumer:
            ends[name] = consumer.get_watermark_offsets(TopicPartition("reminders", 0), TIMEOUT)[1]
    return ends


def data(site: Site) -> dict[str, Any]:
    """The committed and the delayed records, the groups' positions, and the schemas."""
    schemas = {subject: site.registry(f"/subjects/{subject}/versions/latest") for subject in site.registry("/subjects")}
    records = {topic: site.read(topic) for topic in TOPICS}
    return {"records": records, "reminders": reminders(site), "positions": positions(site), "schemas": schemas}


def configuration(site: Site) -> list[Any]:
    return [site.run(["apply", "--export"], site.address).stdout, rows(site, "configs", "describe", "--cluster")]


@pytest.fixture
def drill(tmp_path: Path) -> Iterator[Drill]:
    provider, file = IdentityProvider(tmp_path), tmp_path / "cluster.yaml"
    file.write_text(CLUSTER_FILE)
    (tmp_path / "password").write_text("secret")
    settings = {
        "sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER",
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "sasl.oauthbearer.expected.audience": AUDIENCE,
        "sasl.oauthbearer.jwks.endpoint.url": f"file:{provider.keys}",
        "ottla.tier.min.free.disk.percent": 0,
        "broker.session.timeout.ms": 30_000,
    }
    east, west = (Site(settings | {"ottla.tier.url": tmp_path / name}, ["eve"]) for name in ("east", "west"))
    with east, west:
        yield Drill(east, west, provider, file)


def test_a_failover_and_a_failback_keep_every_kind_of_state(drill: Drill) -> None:
    east, west = drill.east, drill.west
    east.ottla("configs", "alter", "--cluster", "--set", CLAIM)
    east.ottla("apply", "-f", drill.file)
    schema_id = east.register("orders-value", "int")
    for key in values("key", CHANGES):
        east.produce("changes", ["1"], key=key)
    begin(east, "payments", "committed").commit_transaction(TIMEOUT)
    begin(east, "payments", "aborted").abort_transaction(TIMEOUT)
    drill.expect_behaviour(east, "before", schema_id)
    with contextlib.closing(Consumer(east.client() | {"group.id": "billing"})) as consumer:
        retry_until("a commit", lambda: consumer.commit(offsets=[TopicPartition("payments", 0, 2)], asynchronous=False))
    table_with(east, CHANGES)
    (east.root / "erased.csv").write_text(f"0,{ERASED}\n")
    east.ottla("tables", "erase", "changes", "--rows", east.root / "erased.csv", "--yes")
    before, configured = data(east), configuration(east)
    unfinished = begin(east, "jobs", "never committed")

    named = drill.follow("Prepare a standby")
    for difference in ('user "shop"', "schema.validation=true", "ottla.iceberg.mode=key_value"):
        assert difference in named
    # The warnings give these steps. The tables and the validation are left for the failover.
    assert west.run(["users", "set-password", "shop"], west.address, "secret\n").returncode == 0
    check = ("apply", "-f", drill.file, "--check", "--prune", "topics,groups,users,acls,quotas")
    west.ottla(*check)
    retry_until("the positions", lambda: positions(west) == before["positions"])

    # The primary fails with a record that the standby lacks.
    west.pause()
    east.produce("changes", ["lost"], key="key0")
    table_with(east, CHANGES)
    east.stop(signal.SIGKILL)
    del unfinished
    named = drill.follow("Fail over")
    assert "schema.validation=true" in named and "these open transactions are aborted" in named
    assert "ottla.acl.groups.claim" not in named and 'user "shop"' not in named
    assert "warning" not in west.mirror("status", succeeds=None)
    west.ottla(*check)
    assert data(west) == before
    drill.expect_behaviour(west, "on the standby", schema_id)
    begin(west, "payments", "committed on the standby").commit_transaction(TIMEOUT)
    assert west.register("refunds-value", "long") > schema_id
    west.produce("changes", ["2"], key="key1")
    # The standby's table is its own. It is built from the topic, which still has the erased row's record.
    table_with(west, CHANGES + 1)
    on_standby = data(west)

    east.start()
    assert re.search(rf"changes +0 +{CHANGES} +{CHANGES} ", drill.follow("Fail back"))
    assert configuration(east) == configured
    assert data(east) == on_standby
    east.ottla(*check)
    west.ottla(*check)
    # It lacks the erased row, and has the lost record and the standby's.
    table_with(east, CHANGES + 1)
    drill.expect_behaviour(east, "after", schema_id)
    west.mirror("status", "--wait-for-lag", 0)
    retry_until("equal clusters", lambda: data(west) == data(east))
