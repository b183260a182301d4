"""Opens the log directories, bucket and schemas that a released version stored, before and after a feature upgrade.

`OTTLA_BIN=RELEASE tests/system/run.sh --module storage.test_released_data NAME` adds an archive to tests/upgrade/data.
The archive's brokers were stopped in different ways: broker 1 cleanly, and broker 2 by SIGKILL, so it has a journal.
"""

import argparse
import contextlib
import json
import subprocess

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from support.cluster import Cluster
from support.paths import RELEASED_DATA
from support.waiting import TIMEOUT, wait_for

SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}
# The archives age, so nothing in them may expire.
SETTINGS = {"log.retention.ms": -1, "offsets.retention.minutes": 2**31 - 1, "log.cleaner.backoff.ms": 100}
COMPACTION = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0.01}


def new_cluster():
    cluster = Cluster(brokers=2, settings=SETTINGS)
    (cluster.root / "bucket").mkdir()
    cluster.settings |= {"ottla.tier.url": cluster.root / "bucket", "log.retention.check.interval.ms": 500}
    cluster.settings |= {"offsets.topic.replication.factor": 2, "transaction.state.log.replication.factor": 2}
    return cluster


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


@pytest.mark.parametrize("archive", sorted(RELEASED_DATA.glob("*.tar.gz")), ids=lambda archive: archive.name)
def test_everything_is_read_before_and_after_the_feature_upgrade(archive):
    with contextlib.ExitStack() as cleanup:
        cluster = cleanup.push(new_cluster())
        subprocess.run(["tar", "-xzf", archive, "-C", cluster.root], check=True)
        for _ in ("at the stored feature levels", "at the newest ones"):
            cluster.start(101, 1, 2)
            cluster.wait_until_ready(1, 2)
            check(cluster)
            cluster.ottla("partitions", "verify")
            cluster.ottla("features", "upgrade")
            cluster.kill(1, 2, 101)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("name", help="the release's commit")
    archive = RELEASED_DATA / f"{parser.parse_args().name}.tar.gz"
    with new_cluster() as cluster:
        write(cluster)
        check(cluster)
        cluster.kill(2)
        cluster.stop(1)
        cluster.stop(101)
        assert list(cluster.home(2).glob("*.journal"))
        contents = ["node-1", "node-2", "node-101", "bucket"]
        subprocess.run(["tar", "--owner=0", "--group=0", "-czSf", archive, "-C", cluster.root, *contents], check=True)


if __name__ == "__main__":
    main()
