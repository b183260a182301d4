"""Opens the log directories, bucket, schemas and tables that a released version stored, after the migration and after a feature upgrade.

`OTTLA_BIN=RELEASE tests/system/run.sh --module storage.test_released_data NAME` adds an archive to tests/upgrade/data.
The archive's brokers were stopped in different ways: broker 1 cleanly, and broker 2 by SIGKILL, so it has a journal.
"""

import argparse
import contextlib
import json
import subprocess

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource

from support.cluster import Cluster
from support.paths import RELEASED_DATA
from support.waiting import TIMEOUT, wait_for

SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}
# The archives age, so nothing in them may expire.
SETTINGS = {"log.retention.ms": -1, "offsets.retention.minutes": 2**31 - 1, "log.cleaner.backoff.ms": 100}
COMPACTION = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0.01}
TABLE = {"ottla.iceberg.mode": "value_schema_id_prefix", "ottla.iceberg.target.lag.ms": 100}
TABLE_ROWS = 3
FLOOR = {"metadata.version": 17, "kraft.version": 1, "share.version": 2, "streams.version": 1}
ARCHIVES = sorted(RELEASED_DATA.glob("*.tar.gz"))
# 0.2.0 and 0.3.0 had neither tables nor delays.
WITH_TABLES = [archive for archive in ARCHIVES if not archive.name.startswith(("665a7520", "4a889361"))]
# 0.5.0 added segment checkpoints, `append-times`, tables of the latest rows and the audit topic.
WITH_CHECKPOINTS = [archive for archive in WITH_TABLES if not archive.name.startswith("b35c0d34")]
# 0.6.0 added topic policies, whose defaults it pins in each topic.
WITH_POLICIES = [archive for archive in WITH_CHECKPOINTS if not archive.name.startswith("c11d793b")]
POLICY = "policies: [{prefix: team., config: {default.retention.ms: 36500d, partitions.max: 3}}]"
PINNED_RETENTION = str(36500 * 86_400_000)
# The first 300 fill enough of a small segment for a checkpoint within seconds, and the others follow it.
CHECKPOINTED = [(b"%d" % number, bytes(1000)) for number in range(310)]
LATEST_ROWS = {"ottla.iceberg.mode": "json", "ottla.iceberg.rows": "latest", "ottla.iceberg.target.lag.ms": 100}


def new_cluster():
    cluster = Cluster(brokers=2, settings=SETTINGS)
    (cluster.root / "bucket").mkdir()
    cluster.settings |= {"ottla.tier.url": cluster.root / "bucket", "log.retention.check.interval.ms": 500}
    cluster.settings |= {"offsets.topic.replication.factor": 2, "transaction.state.log.replication.factor": 2}
    return cluster


def append_row(cluster, rows):
    """Writes an order with schema id 1 to a table that has `rows` rows."""
    cluster.produce("orders", [(None, bytes([0, 0, 0, 0, 1, 2 * rows]))])

    def committed():
        table = json.loads(cluster.ottla("tables", "describe", "orders", "--json", check=False).stdout or "{}")
        return table.get("rows") == rows + 1 and table["problem"] is None and table

    table = wait_for("the table's next row", committed)
    assert table["error_rows"] == 0, table


def set_price(cluster, key, rows):
    """Writes to the table of the latest rows, which then has `rows` rows."""
    before = json.loads(cluster.ottla("tables", "describe", "prices", "--json", check=False).stdout or "{}")
    cluster.produce("prices", [(key, b'{"price": %d}' % rows)])

    def committed():
        table = json.loads(cluster.ottla("tables", "describe", "prices", "--json", check=False).stdout or "{}")
        is_new = table.get("metadata_location") != before.get("metadata_location")
        return is_new and table.get("lag_offsets") == 0 and table["rows"] == rows and table

    table = wait_for("the latest rows", committed)
    assert (table["layout"], table["error_rows"], table["problem"]) == ("latest", 0, None), table


def write(cluster):
    client = {"bootstrap.servers": cluster.bootstrap, "log_level": 0}
    for topic in ("plain", "transactions", "journaled-a", "journaled-b"):
        cluster.create(topic, [2, 1])
    cluster.fill("plain")
    admin = AdminClient(client)
    for future in admin.delete_records([TopicPartition("plain", 0, 75)]).values():
        future.result(TIMEOUT)
    cluster.ottla("groups", "reset-offsets", "billing", "--topic", "plain", "--to-offset", 120, "--execute")

    cluster.create("tiered", [1, 2], {"remote.storage.enable": "true", "local.retention.ms": 1})
    cluster.fill("tiered")
    wait_for("an eviction", lambda: all(b"tiered-0000" not in cluster.stored_bytes(broker, "tiered") for broker in cluster.brokers))

    # The second topic keeps the gaps of a compaction that its configuration no longer explains.
    for topic in ("compacted", "once-compacted"):
        cluster.create(topic, [1, 2], COMPACTION)
        for number in range(6):
            cluster.produce(topic, [(b"key", b"value-%d" % number)], timestamp=1)
        cluster.produce(topic, [(b"last", b"last")])
        wait_for("compaction", lambda topic=topic: all(b"value-4" not in cluster.stored_bytes(n, topic) for n in cluster.brokers))
    cluster.ottla("configs", "alter", "--topic", "once-compacted", "--set", "cleanup.policy=delete")

    producer = Producer(client | {"transactional.id": "writer"})
    producer.init_transactions(TIMEOUT)
    for value in ("first", "aborted", "second"):
        producer.begin_transaction()
        producer.produce("transactions", value)
        producer.flush(TIMEOUT)
        (producer.abort_transaction if value == "aborted" else producer.commit_transaction)(TIMEOUT)

    (cluster.root / "order.avsc").write_text(json.dumps(SCHEMA))
    cluster.ottla("schemas", "register", "orders-value", cluster.root / "order.avsc")
    cluster.create("orders", [1, 2], TABLE)
    for rows in range(TABLE_ROWS):
        append_row(cluster, rows)
    cluster.create("delayed", [1, 2], {"ottla.delivery.delay.ms": 456})
    cluster.produce("delayed", [(None, b"due")])
    cluster.ottla("configs", "alter", "--topic", "delayed", "--set", "ottla.delivery.delay.ms=123")
    cluster.ottla("configs", "alter", "--group", "workers", "--set", "ottla.share.retry.backoff.ms=4567")

    cluster.ottla("configs", "alter", "--cluster", "--set", "ottla.audit.topic.enable=true")
    cluster.create("prices", [1, 2], COMPACTION | LATEST_ROWS)
    for key, rows in ((b"tea", 1), (b"milk", 2), (b"tea", 2)):
        set_price(cluster, key, rows)
    cluster.create("checkpointed", [2, 1], {"segment.bytes": 1 << 20, "segment.ms": 2**62})
    cluster.produce("checkpointed", CHECKPOINTED[:300])
    for pattern in ("*.summary", "append-times"):
        wait_for(pattern, lambda pattern=pattern: all(list(cluster.replica_dir(n, "checkpointed").glob(pattern)) for n in cluster.brokers))
    cluster.produce("checkpointed", CHECKPOINTED[300:])

    (cluster.root / "policies.yaml").write_text(POLICY)
    cluster.ottla("apply", "-f", cluster.root / "policies.yaml")
    cluster.create("team.orders", [1, 2])

    for number in range(10):
        for topic in ("journaled-a", "journaled-b"):
            cluster.produce(topic, [(None, b"%d" % number)])


def check(cluster):
    expected = {
        "plain": [(n, f"plain-{n:04}") for n in range(75, 200)],
        "tiered": [(n, f"tiered-{n:04}") for n in range(200)],
        "transactions": [(0, "first"), (4, "second")],
        **{topic: [(5, "value-5"), (6, "last")] for topic in ("compacted", "once-compacted")},
        **{topic: [(n, str(n)) for n in range(10)] for topic in ("journaled-a", "journaled-b")},
    }
    settings = {"bootstrap.servers": cluster.bootstrap, "group.id": "billing", "enable.auto.commit": False, "fetch.wait.max.ms": 10}
    with contextlib.closing(Consumer(settings)) as consumer:
        for topic, records in expected.items():
            cluster.wait_for_state(topic, isr=[1, 2])
            consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
            read = [(record.offset(), record.value().decode()) for record in consumer.consume(len(records), TIMEOUT)]
            assert read == records, f"{topic} has {read}"
        assert consumer.committed([TopicPartition("plain", 0)], TIMEOUT)[0].offset == 120
    schema = json.loads(wait_for("the registry", lambda: cluster.http_get(1, "/schemas/ids/1")))["schema"]
    assert json.loads(schema) == SCHEMA, schema


def check_table_and_delays(cluster):
    table = json.loads(wait_for("the catalog", lambda: cluster.http_get(1, "/iceberg/v1/namespaces/ottla/tables/orders")))["metadata"]
    (snapshot,) = (each for each in table["snapshots"] if each["snapshot-id"] == table["current-snapshot-id"])
    assert int(snapshot["summary"]["total-records"]) == TABLE_ROWS
    assert "id" in [field["name"] for field in table["schemas"][-1]["fields"]]
    assert [record.value for record in cluster.read("delayed")] == [b"due"]
    assert "123" in cluster.ottla("configs", "describe", "--topic", "delayed").stdout
    assert "4567" in cluster.ottla("configs", "describe", "--group", "workers").stdout


def check_checkpoint_and_audit_topic(cluster):
    """Broker 2 has crashed, so it recovers from the checkpoint."""
    cluster.wait_for_state("checkpointed", isr=[1, 2])
    cluster.elect_preferred("checkpointed")
    assert [(record.key, record.value) for record in cluster.read("checkpointed")] == CHECKPOINTED
    assert [record.offset for record in cluster.read("checkpointed", 305)] == list(range(305, 310))
    # Its older events expire, so the test makes a new one.
    end = cluster.list_offset("__ottla_audit", -1)
    cluster.ottla("configs", "alter", "--group", "audited", "--set", f"ottla.share.retry.backoff.ms={end + 1}")
    wait_for("the audit event", lambda: any(b"audited" in record.value for record in cluster.read("__ottla_audit", end)))


def check_policy(cluster):
    refused = cluster.ottla("topics", "create", "team.large", "--partitions", 3, check=False)
    assert "partitions.max is 3" in refused.stdout + refused.stderr, refused
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    (described,) = admin.describe_configs([ConfigResource("topic", "team.orders")]).values()
    assert described.result(TIMEOUT)["retention.ms"].value == PINNED_RETENTION


@contextlib.contextmanager
def unpacked(archive):
    """The archive's cluster, with no node running."""
    with contextlib.ExitStack() as cleanup:
        cluster = cleanup.push(new_cluster())
        subprocess.run(["tar", "-xzf", archive, "-C", cluster.root], check=True)
        yield cluster


def check_everything(cluster, archive):
    check(cluster)
    if archive in WITH_TABLES:
        check_table_and_delays(cluster)
    if archive in WITH_CHECKPOINTS:
        check_checkpoint_and_audit_topic(cluster)
    if archive in WITH_POLICIES:
        check_policy(cluster)
    cluster.ottla("partitions", "verify")


def levels(cluster):
    return {row["feature"]: row["finalized"] for row in cluster.rows("features", "describe")}


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda archive: archive.name)
def test_everything_is_read_after_the_migration_and_after_the_feature_upgrade(archive):
    with unpacked(archive) as cluster:
        cluster.resume()
        assert levels(cluster).items() >= FLOOR.items()
        check_everything(cluster, archive)
        cluster.ottla("features", "upgrade")
        cluster.kill(1, 2, 101)
        cluster.resume()
        check_everything(cluster, archive)


@pytest.mark.parametrize("archive", WITH_TABLES, ids=lambda archive: archive.name)
def test_a_table_is_continued(archive):
    """The bucket has moved, so the writer must also read and rewrite the manifests."""
    with unpacked(archive) as cluster:
        cluster.resume()
        # Brokers that run on copied files would otherwise write nothing to the store for three minutes.
        wait_for("the claim", lambda: cluster.ottla("tier", "claim", "--yes", check=False).returncode == 0)
        append_row(cluster, TABLE_ROWS)
        if archive in WITH_CHECKPOINTS:
            set_price(cluster, b"milk", 2)
            set_price(cluster, b"bread", 3)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("name", help="the release's commit")
    archive = RELEASED_DATA / f"{parser.parse_args().name}.tar.gz"
    with new_cluster() as cluster:
        write(cluster)
        check(cluster)
        check_table_and_delays(cluster)
        check_checkpoint_and_audit_topic(cluster)
        check_policy(cluster)
        cluster.kill(2)
        cluster.stop(1)
        cluster.stop(101)
        assert list(cluster.home(2).glob("*.journal"))
        assert (cluster.home(1) / "checked-copies").exists()
        contents = ["node-1", "node-2", "node-101", "bucket"]
        subprocess.run(["tar", "--owner=0", "--group=0", "-czSf", archive, "-C", cluster.root, *contents], check=True)


if __name__ == "__main__":
    main()
