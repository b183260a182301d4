"""Damaged ranges are repaired in place from any intact copy, and cost only their own records if there is none."""

import shutil
import unittest

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from kafka.protocol.admin import AlterReplicaLogDirsRequest

from support.cluster import Cluster
from support.segments import decode, flip_bit, stored_batches
from support.waiting import TIMEOUT, wait_for

CORRUPT_MESSAGE = 2
KAFKA_STORAGE_ERROR = 56


def damage(cluster, broker, topic, text):
    """Flips a bit in the first stored occurrence of the text."""
    segment = next(path for path in cluster.segments(broker, topic) if text in path.read_bytes())
    flip_bit(segment, segment.read_bytes().index(text))


def metric(cluster, broker, name):
    lines = (cluster.http_get(broker, "/metrics") or "").splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(name))


@pytest.mark.slow
class RemovedDirectoryTest(unittest.TestCase):
    def test_the_doctor_and_the_scrubber_restore_a_directory_that_is_removed_under_a_running_broker(self):
        for scrub_rate in (0, 4 << 20):
            settings = {"ottla.scrub.bytes.per.second": scrub_rate, "ottla.scrub.interval.ms": 1000}
            with self.subTest(scrub_rate), Cluster(brokers=2, settings=settings) as cluster:
                cluster.create("copied", [1, 2])
                cluster.create("sole", [2])
                records = {"copied": cluster.fill("copied", 3)}
                # The restart closes the sealed segments, so they must come from the other replica.
                cluster.stop(2)
                cluster.start(2)
                cluster.wait_for_state("copied", isr=[1, 2])
                cluster.wait_for_state("sole", leader=2)
                records["sole"] = cluster.produce("sole", [(b"key", b"the only copy is an open file")])
                stored = {topic: cluster.stored_bytes(2, topic) for topic in records}
                directories = [cluster.replica_dir(2, topic) for topic in records]
                for directory in directories:
                    shutil.rmtree(directory)
                if not scrub_rate:
                    cluster.ottla("doctor", check=False)
                wait_for("the directories", lambda directories=directories: all(path.exists() for path in directories))
                for topic, expected in stored.items():
                    wait_for(topic, lambda topic=topic, expected=expected, cluster=cluster: cluster.stored_bytes(2, topic) == expected)
                cluster.stop(1)
                cluster.stop(2)
                cluster.start(2)
                for topic, expected in records.items():
                    cluster.wait_for_state(topic, leader=2)
                    self.assertEqual(cluster.read(topic), expected)

    def test_a_restored_directory_survives_a_crash(self):
        with Cluster(brokers=1, settings={"ottla.scrub.bytes.per.second": 0}) as cluster:
            records = {"orders": [], "other": []}
            for topic in records:
                cluster.create(topic, [1])
            directory = cluster.replica_dir(1, "orders")

            def is_journaled():
                for topic, written in records.items():
                    written += cluster.produce(topic, [(b"key", b"value")])
                return (directory / "journal-owner").exists()

            wait_for("the journal", is_journaled)
            shutil.rmtree(directory)
            cluster.ottla("doctor", check=False)
            self.assertTrue((directory / "partition.metadata").exists())
            wait_for("a new token", is_journaled)
            cluster.kill(1)
            cluster.start(1)
            for topic, expected in records.items():
                cluster.wait_for_state(topic, leader=1)
                self.assertEqual(cluster.read(topic), expected)

    def test_a_read_of_a_removed_segment_also_restores_the_active_one(self):
        with Cluster(brokers=1, settings={"ottla.scrub.bytes.per.second": 0}) as cluster:
            cluster.create("orders", [1])
            cluster.fill("orders", 3)
            cluster.stop(1)
            cluster.start(1)
            cluster.wait_for_state("orders", leader=1)
            cluster.produce("orders", [(b"key", b"newest")])
            active = max(cluster.segments(1, "orders"))
            stored = active.read_bytes()
            shutil.rmtree(active.parent)
            cluster.fetch("orders", 0)
            wait_for("the active segment", lambda: active.exists() and active.read_bytes() == stored)

    def test_a_restore_keeps_known_damage_and_any_file_that_has_replaced_an_open_one(self):
        with Cluster(brokers=1, settings={"ottla.scrub.bytes.per.second": 0}) as cluster:
            records = {}
            for topic in ("known", "replaced"):
                cluster.create(topic, [1])
                records[topic] = cluster.fill(topic, 3)
                cluster.fetch(topic, 0)
            known, replaced = (min(cluster.segments(1, topic)) for topic in records)
            other = known.read_bytes()
            flip_bit(known, 100)
            cluster.ottla("partitions", "verify", "known", check=False)
            self.assertTrue((known.parent / "damaged-ranges").exists())
            shutil.rmtree(known.parent)
            replaced.unlink()
            replaced.write_bytes(other)
            cluster.ottla("doctor", check=False)
            self.assertTrue((known.parent / "damaged-ranges").exists())
            self.assertEqual([path.read_bytes() for path in replaced.parent.glob("*.damaged")], [other])
            self.assertEqual(cluster.read("replaced"), records["replaced"])

    def test_the_doctor_finds_an_active_segment_that_was_overwritten_by_an_older_copy(self):
        with Cluster(brokers=1, settings={"ottla.scrub.bytes.per.second": 0}) as cluster:
            cluster.create("orders", [1])
            cluster.fill("orders", 1)
            cluster.ottla("partitions", "verify", "orders")
            segment = max(cluster.segments(1, "orders"))
            size = segment.stat().st_size
            segment.write_bytes(segment.read_bytes()[: stored_batches(segment)[1].position])
            cluster.produce("orders", [(b"key", bytes(300_000))])
            wait_for("the write beyond the end", lambda: segment.stat().st_size > size)
            cluster.ottla("doctor", check=False)
            self.assertTrue((segment.parent / "damaged-ranges").exists())

    def test_an_emptied_log_directory_goes_offline(self):
        with Cluster(brokers=2, disks=2) as cluster:
            cluster.create("orders", [2, 1])
            records = cluster.fill("orders", 1)
            directory = cluster.replica_dir(2, "orders")
            (directory.parent / "meta.properties").unlink()
            shutil.rmtree(directory)
            self.assertNotEqual(cluster.ottla("doctor", "--before-restart", check=False).returncode, 0)
            cluster.wait_for_state("orders", leader=1, isr=[1])
            self.assertEqual(cluster.read("orders"), records)


class RepairTest(unittest.TestCase):
    """The scrubber is off, so that each test decides who finds the damage."""

    @classmethod
    def setUpClass(cls):
        cluster = Cluster(disks=2, settings={"ottla.scrub.bytes.per.second": 0, "log.cleaner.backoff.ms": 200})
        cluster.settings["ottla.tier.url"] = cluster.root / "tier"
        (cluster.root / "tier").mkdir()
        cls.cluster = cls.enterClassContext(cluster)

    def create(self, topic, replicas, configs=None):
        self.topic = topic
        self.cluster.create(topic, replicas, configs)
        self.records = self.cluster.fill(topic)
        self.original = self.cluster.stored_bytes(replicas[0], topic)
        self.cluster.fetch_errors.clear()

    def damage(self, broker, offset):
        damage(self.cluster, broker, self.topic, self.records[offset].value)

    def wait_until_intact(self, *brokers):
        wait_for("identical replicas", lambda: all(self.cluster.stored_bytes(b, self.topic) == self.original for b in brokers))

    def wait_for_error(self, offset, code):
        wait_for(f"error {code}", lambda: (result := self.cluster.fetch(self.topic, offset)) and result.error_code == code)

    def reassign(self, *replicas):
        self.cluster.ottla("partitions", "reassign", "--topic", self.topic, "--partition", 0, "--to", ",".join(map(str, replicas)))
        self.cluster.wait_for_state(self.topic, replicas=list(replicas), isr=sorted(replicas))

    def restart(self, *brokers):
        self.cluster.start(*brokers)
        self.cluster.wait_until_ready(*brokers)

    def test_a_consumer_starts_a_repair_of_only_the_damaged_batch(self):
        self.create("flipped", [1, 2, 3])
        before = metric(self.cluster, 1, "ottla_replica_repair_bytes_total")
        self.damage(1, 75)
        self.assertEqual(self.cluster.read(self.topic), self.records)
        self.assertNotIn(CORRUPT_MESSAGE, self.cluster.fetch_errors)
        self.wait_until_intact(1)
        self.assertEqual(metric(self.cluster, 1, "ottla_replica_repair_bytes_total") - before, len(self.original) / 20)
        self.assertEqual(self.cluster.state(self.topic).leader, 1)

    def test_a_removed_segment_is_assembled_from_two_damaged_followers(self):
        self.create("removed", [1, 2, 3])
        self.damage(2, 65)
        self.damage(3, 85)
        self.cluster.segments(1, self.topic)[1].unlink()
        self.assertEqual(self.cluster.read(self.topic), self.records)
        self.cluster.ottla("partitions", "verify", self.topic, check=False)
        self.wait_until_intact(1, 2, 3)

    def test_a_replaced_disk_is_rebuilt_from_two_damaged_replicas(self):
        self.create("rebuilt", [1, 2, 3])
        self.damage(1, 25)
        self.damage(2, 125)
        self.cluster.stop(3)
        shutil.rmtree(self.cluster.home(3))
        self.restart(3)
        self.wait_until_intact(1, 3)
        self.cluster.wait_for_state(self.topic, leader=1, isr=[1, 2, 3])

    def test_the_cleaner_of_a_follower_starts_a_repair(self):
        self.create("cleaned", [1, 2, 3])
        self.damage(3, 25)
        self.cluster.ottla("configs", "alter", "--topic", self.topic, "--set", "cleanup.policy=compact")
        wait_for("the repair", lambda: decode(self.cluster.stored_bytes(3, self.topic))[0] == self.records)

    def test_a_reassignment_keeps_the_last_intact_copy_until_it_has_been_used(self):
        self.create("shrunk", [1, 2])
        self.damage(2, 25)
        self.cluster.segments(2, self.topic)[2].unlink()
        self.reassign(2)
        wait_for("the old copy's removal", lambda: all(p.name.endswith("-delete") for p in self.cluster.home(1).glob("*/shrunk-0*")))
        self.assertEqual(self.cluster.stored_bytes(2, self.topic), self.original)

    def test_a_range_that_a_new_replica_stepped_over_is_repaired_when_its_copy_returns(self):
        self.create("returned", [1, 2], {"min.insync.replicas": 1})
        self.cluster.stop(2)
        self.damage(1, 25)
        self.cluster.ottla("partitions", "reassign", "--topic", self.topic, "--partition", 0, "--to", "1,2,3")
        self.cluster.wait_for_state(self.topic, isr=[1, 3])
        self.wait_for_error(20, KAFKA_STORAGE_ERROR)
        refused = self.cluster.ottla("partitions", "skip-damaged", self.topic, "--partition", 0, "--yes", check=False)
        self.assertIn("an intact copy may still exist", refused.stderr)
        self.restart(2)
        self.wait_until_intact(1, 3)
        self.assertNotIn(CORRUPT_MESSAGE, self.cluster.fetch_errors)

    def test_without_an_intact_copy_only_the_batch_is_lost_and_can_be_skipped(self):
        self.create("lost", [1])
        self.damage(1, 25)
        self.reassign(2, 1)
        self.records += self.cluster.produce(self.topic, [(b"key", b"later")])
        self.wait_for_error(20, CORRUPT_MESSAGE)
        self.assertEqual(self.cluster.read(self.topic, 30), self.records[30:])
        self.cluster.ottla("partitions", "skip-damaged", self.topic, "--partition", 0, "--yes")
        remaining = self.records[:20] + self.records[30:]
        self.assertEqual(self.cluster.read(self.topic), remaining)
        self.cluster.elect_preferred(self.topic)
        self.assertEqual(self.cluster.read(self.topic), remaining)
        self.reassign(3, 2, 1)
        self.cluster.elect_preferred(self.topic)
        self.assertEqual(self.cluster.read(self.topic), remaining)

    def test_a_skipped_commit_marker_keeps_its_outcome_on_new_replicas_and_disks(self):
        cluster, self.topic = self.cluster, "committed"
        cluster.create(self.topic, [1])
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "writer", "log_level": 0})
        producer.init_transactions(TIMEOUT)
        for end_transaction in (producer.commit_transaction, producer.abort_transaction):
            producer.begin_transaction()
            producer.produce(self.topic, b"value")
            producer.flush(TIMEOUT)
            end_transaction(TIMEOUT)
        wait_for("both markers", lambda: cluster.list_offset(self.topic, -1) == 4)
        (segment,) = cluster.segments(1, self.topic)
        flip_bit(segment, stored_batches(segment)[1].position + 70)
        self.reassign(2, 1)
        target = next(path for path in cluster.log_dirs(1) if path not in segment.parents)
        cluster.request(1, AlterReplicaLogDirsRequest(version=1, dirs=[(str(target), [(self.topic, [0])])]))
        cluster.ottla("partitions", "skip-damaged", self.topic, "--partition", 0, "--yes")
        wait_for("the move", lambda: cluster.replica_dir(1, self.topic).parent == target)
        self.original = cluster.stored_bytes(1, self.topic)
        self.wait_until_intact(2)
        cluster.elect_preferred(self.topic)
        self.wait_for_error(0, 0)
        fetches = [cluster.fetch(self.topic, offset, read_committed=True) for offset in (0, 2)]
        self.assertEqual({aborted.first_offset for fetch in fetches for aborted in fetch.aborted_transactions or []}, {2})

    def test_a_sole_replica_is_repaired_from_the_object_store(self):
        self.create("tiered", [1], {"remote.storage.enable": "true"})
        store, value = self.cluster.root / "tier", self.records[25].value
        wait_for("the upload", lambda: any(value in p.read_bytes() for p in store.rglob("*") if "#" not in p.name and p.is_file()))
        self.damage(1, 25)
        self.cluster.ottla("partitions", "verify", self.topic, check=False)
        self.wait_until_intact(1)

    def test_a_new_coordinator_repairs_its_log_before_it_serves(self):
        def consumer():
            client = Consumer({"bootstrap.servers": self.cluster.bootstrap, "group.id": "billing", "log_level": 0})
            self.addCleanup(client.close)
            return client

        self.create("consumed", [1, 2, 3])
        consumer().commit(offsets=[TopicPartition(self.topic, 0, 42)], asynchronous=False)
        self.cluster.wait_for_state("__consumer_offsets", isr=[1, 2, 3])
        state = self.cluster.state("__consumer_offsets")
        successor = next(broker for broker in state.replicas if broker != state.leader)
        damage(self.cluster, successor, "__consumer_offsets", b"consumed")
        self.cluster.stop(state.leader)
        self.addCleanup(self.restart, state.leader)
        self.assertEqual(consumer().committed([TopicPartition(self.topic, 0)], TIMEOUT)[0].offset, 42)
        self.assertEqual(self.cluster.state("__consumer_offsets").leader, successor)


class ScrubberTest(unittest.TestCase):
    def test_three_differently_damaged_replicas_become_identical_without_a_reader(self):
        with Cluster(settings={"ottla.scrub.interval.ms": 300}) as cluster:
            cluster.create("orders", [1, 2, 3])
            records = cluster.fill("orders")
            original = cluster.stored_bytes(1, "orders")
            for broker, offset in [(1, 5), (2, 15), (3, 195)]:
                damage(cluster, broker, "orders", records[offset].value)
            wait_for("identical replicas", lambda: all(cluster.stored_bytes(b, "orders") == original for b in cluster.brokers))
            wait_for("the metrics", lambda: all(metric(cluster, b, "ottla_replica_repairs_total") == 1 for b in cluster.brokers))
