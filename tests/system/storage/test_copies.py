"""Gaps and skipped ranges meet reassignments, strays, disk moves, mirror links and coordinators."""

import re
import shutil
import unittest

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from kafka.protocol.admin import AlterReplicaLogDirsRequest
from kafka.protocol.consumer import OffsetFetchRequest
from kafka.record.util import calc_crc32c

from storage.test_elections import wait_for_doctor
from storage.test_repair import damage
from storage.test_unchecked_fields import hours_ago
from support.cluster import Cluster
from support.segments import decode, stored_batches
from support.waiting import TIMEOUT, wait_for

pytestmark = pytest.mark.slow

COORDINATOR_LOAD_IN_PROGRESS = 14
SETTINGS = {"ottla.scrub.bytes.per.second": 0, "log.cleaner.backoff.ms": 200, "min.insync.replicas": 1}


def skip(cluster, topic, *options, check=True):
    cluster.ottla("partitions", "verify", topic, check=False)
    return cluster.ottla("partitions", "skip-damaged", topic, "--partition", 0, "--yes", *options, check=check)


def stored_records(cluster, broker, topic):
    return decode(cluster.stored_bytes(broker, topic))[0]


def reassign(cluster, topic, *replicas):
    cluster.ottla("partitions", "reassign", "--topic", topic, "--partition", 0, "--to", ",".join(map(str, replicas)))
    cluster.wait_for_state(topic, replicas=list(replicas), isr=sorted(replicas))


class CopiesTest(unittest.TestCase):
    def test_a_copied_hole_is_filled_and_repairs_nothing(self):
        with Cluster(brokers=2, settings=SETTINGS) as cluster:
            records = {}
            for topic in ("verified", "shrunk", "source"):
                cluster.create(topic, [1, 2])
                records[topic] = cluster.fill(topic, 2)
            cluster.stop(2)
            # This is what a follower of an earlier release stored if its leader lacked a segment.
            for topic in records:
                segment = cluster.segments(2, topic)[0]
                segment.write_bytes(b"".join(batch.data for batch in stored_batches(segment) if batch.base_offset != 20))
                for path in (segment.with_name("log-summary"), segment.with_suffix(".summary")):
                    path.unlink()
            damage(cluster, 1, "source", records["source"][25].value)
            cluster.start(2)
            for topic in records:
                cluster.wait_for_state(topic, isr=[1, 2])
            cluster.ottla("partitions", "verify", "verified", "source", check=False)
            reassign(cluster, "shrunk", 2)
            wait_for("the old copy's removal", lambda: all(p.name.endswith("-delete") for p in cluster.home(1).glob("shrunk-0*")))
            for topic in ("verified", "shrunk"):
                with self.subTest(topic):
                    self.assertEqual(stored_records(cluster, 2, topic), records[topic])
            wait_for_doctor(cluster, "Offsets 20 to 29 of source-0")

    def test_a_skipped_range_after_a_compaction_gap_is_copied(self):
        with Cluster(brokers=2, disks=2, settings=SETTINGS) as cluster:
            cluster.create("state", [1], {"min.cleanable.dirty.ratio": 0.01})
            for key in (b"kept", b"replaced", b"damaged", b"replaced"):
                cluster.produce("state", [(key, b"value")], hours_ago(2))
            cluster.produce("state", [(b"active", b"value")])
            damage(cluster, 1, "state", b"damaged")
            skip(cluster, "state")
            cluster.ottla("configs", "alter", "--topic", "state", "--set", "cleanup.policy=compact")
            wait_for("the compaction", lambda: [record.offset for record in stored_records(cluster, 1, "state")] == [0, 3, 4])
            records = cluster.read("state")
            with self.subTest("a new replica"):
                reassign(cluster, "state", 2, 1)
                cluster.elect_preferred("state")
                self.assertEqual(cluster.read("state"), records)
            target = next(path for path in cluster.log_dirs(1) if path != cluster.replica_dir(1, "state").parent)
            cluster.request(1, AlterReplicaLogDirsRequest(version=1, dirs=[(str(target), [("state", [0])])]))
            wait_for("the move", lambda: cluster.replica_dir(1, "state").parent == target and stored_records(cluster, 1, "state") == records)

    def test_a_range_that_a_stray_has_skipped_is_no_intact_copy(self):
        with Cluster(brokers=1, settings=SETTINGS) as cluster:
            cluster.create("orders", [1])
            records = [record for value in (b"first", b"second", b"third") for record in cluster.produce("orders", [(b"key", value)])]
            damage(cluster, 1, "orders", records[1].value)
            skip(cluster, "orders")
            cluster.stop(1)
            stray = shutil.copytree(cluster.replica_dir(1, "orders"), cluster.home(1) / f"orders-0.{'a' * 32}-stray")
            note = b"version=1\nreason=damaged\nsince.ms=1\n"
            (stray / "aside.properties").write_bytes(note + b"crc32c=%08x\n" % calc_crc32c(note))
            cluster.start(1)
            cluster.read("orders")
            cluster.ottla("partitions", "verify", "orders", check=False)
            self.assertIn("skipped", cluster.ottla("partitions", "damage").stdout)

    def test_the_operator_chooses_the_outcome_of_a_transaction_across_a_lost_segment(self):
        with Cluster(brokers=1, settings=SETTINGS) as cluster:
            cluster.create("ledger", [1])
            producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "writer", "log_level": 0})
            producer.init_transactions(TIMEOUT)
            producer.begin_transaction()
            for hours in (4, 2, 0):
                producer.produce("ledger", b"value", timestamp=hours_ago(hours))
                producer.flush(TIMEOUT)
            producer.commit_transaction(TIMEOUT)
            wait_for("the marker", lambda: cluster.list_offset("ledger", -1) == 4)
            cluster.stop(1)
            cluster.segments(1, "ledger")[1].unlink()
            cluster.start(1)
            cluster.list_offset("ledger", -1)
            (producer_id,) = re.findall(r"producer (\d+) from offset 0", skip(cluster, "ledger", check=False).stderr)
            self.assertIn("choose one", skip(cluster, "ledger", "--commit", producer_id, "--abort", producer_id, check=False).stderr)
            skip(cluster, "ledger", "--commit", producer_id)
            result = cluster.fetch("ledger", 0, read_committed=True)
            self.assertEqual((result.error_code, result.last_stable_offset, result.aborted_transactions or []), (0, 4, []))

    def test_a_coordinator_serves_older_offsets_only_after_a_skip(self):
        with Cluster(brokers=1, settings=SETTINGS) as cluster:
            cluster.create("orders", [1])
            consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "billing", "log_level": 0})
            for offset, note in ((1, "older"), (2, "newer")):
                consumer.commit(offsets=[TopicPartition("orders", 0, offset, note)], asynchronous=False)
            consumer.close()
            cluster.stop(1)
            damage(cluster, 1, "__consumer_offsets", b"newer")
            cluster.start(1)

            def fetch():
                return cluster.request(1, OffsetFetchRequest(version=3, group_id="billing", topics=None))

            wait_for_doctor(cluster, "No replica has an intact copy")
            self.assertEqual(fetch().error_code, COORDINATOR_LOAD_IN_PROGRESS)
            skip(cluster, "__consumer_offsets")
            self.assertEqual(wait_for("the load", lambda: fetch().topics)[0].partitions[0].committed_offset, 1)

    def test_a_mirror_waits_at_a_lost_range_and_repairs_its_own_damage(self):
        with Cluster(brokers=1, settings=SETTINGS) as source, Cluster(brokers=2, settings=SETTINGS) as mirror:
            source.create("orders", [1])
            records = source.fill("orders", 2)
            damage(source, 1, "orders", records[25].value)
            mirror.ottla("mirror", "create", "old", "--source-servers", source.bootstrap, "--replication-factor", 2)
            wait_for_doctor(source, "No replica has an intact copy")
            wait_for("the intact part", lambda: stored_records(mirror, 1, "orders") == records[:20])
            skip(source, "orders")
            del records[20:30]
            wait_for("the rest", lambda: mirror.list_offset("orders", -1) == 100)
            mirror.segments(mirror.state("orders").leader, "orders")[0].write_bytes(b"")
            mirror.ottla("partitions", "verify", "orders", check=False)
            self.assertEqual(mirror.read("orders"), records)
