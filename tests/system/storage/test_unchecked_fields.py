"""Damage that could pass for a leader change, for compaction or for retention."""

import shutil
import time
import unittest

import pytest

from support.cluster import HOUR_MS, Cluster
from support.segments import decode, flip_bit, stored_batches
from support.waiting import wait_for

pytestmark = pytest.mark.slow

SETTINGS = {
    "ottla.scrub.bytes.per.second": 0,
    "log.cleaner.backoff.ms": 200,
    "log.retention.check.interval.ms": 200,
}


def hours_ago(hours):
    return int(time.time() * 1000) - hours * HOUR_MS


class UncheckedFieldsTest(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(brokers=2, settings=SETTINGS))

    def stored_offsets(self, broker, topic):
        return [
            record.offset
            for record in decode(self.cluster.stored_bytes(broker, topic))[0]
        ]

    def move_a_batch_inside_a_gap(self, topic, batch=1, mask=1):
        """Compaction keeps the offsets 0, 4, 6, 7 and 8. By default, 4 then becomes 5 on the leader."""
        self.cluster.create(
            topic,
            [1, 2],
            {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0.01},
        )
        for key in "abbbbccfd":
            self.cluster.produce(
                topic, [(key.encode(), b"value")], hours_ago(2 if key == "d" else 4)
            )
        wait_for(
            "the compaction",
            lambda: all(
                self.stored_offsets(b, topic) == [0, 4, 6, 7, 8] for b in (1, 2)
            ),
        )
        segment = self.cluster.segments(1, topic)[0]
        wait_for("the layout", segment.with_suffix(".compacted").exists)
        flip_bit(segment, stored_batches(segment)[batch].position + 7, mask)

    def test_a_batch_that_moved_inside_a_gap_is_not_served(self):
        self.move_a_batch_inside_a_gap("read")
        self.assertEqual(
            [record.offset for record in self.cluster.read("read")], [0, 4, 6, 7, 8]
        )

    def test_verify_reports_a_moved_batch_whose_compacted_file_is_lost(self):
        self.move_a_batch_inside_a_gap("lost", mask=0)
        self.assertIn("intact", self.cluster.ottla("partitions", "verify", "lost").stdout)
        segment = self.cluster.segments(1, "lost")[0]
        segment.with_suffix(".compacted").unlink()
        flip_bit(segment, stored_batches(segment)[1].position + 7, 1)
        result = self.cluster.ottla("partitions", "verify", "lost", check=False)
        self.assertIn("[1] and [2] have the same record at offsets 5 and 4", result.stdout)
        self.assertEqual(result.returncode, 1)

    def test_a_batch_that_moved_inside_a_copied_gap_is_not_served(self):
        cluster = self.cluster
        self.move_a_batch_inside_a_gap("copied", mask=0)
        cluster.stop(1)
        shutil.rmtree(cluster.replica_dir(1, "copied"))
        cluster.start(1)
        cluster.wait_for_state("copied", isr=[1, 2])
        cluster.produce("copied", [(b"e", b"value")], hours_ago(4))
        cluster.stop(1)
        segment = cluster.segments(1, "copied")[0]
        flip_bit(segment, stored_batches(segment)[1].position + 7, 1)
        cluster.start(1)
        cluster.wait_for_state("copied", isr=[1, 2])
        cluster.ottla("leaders", "elect")
        offsets = [record.offset for record in cluster.read("copied")]
        self.assertEqual(offsets, [0, 4, 6, 7, 8, 9])

    def test_a_batch_that_moved_below_its_predecessor_does_not_replace_it(self):
        self.move_a_batch_inside_a_gap("overtaken", batch=2, mask=4)
        self.assertEqual(
            [record.offset for record in self.cluster.read("overtaken")],
            [0, 4, 6, 7, 8],
        )

    def test_missing_oldest_segments_are_repaired_without_a_log_summary(self):
        """Earlier versions write no summary."""
        cluster = self.cluster
        cluster.create("oldest", [1, 2])
        records = cluster.fill("oldest")
        cluster.stop(2)
        cluster.stop(1)
        cluster.start(1)
        cluster.wait_until_ready(1)
        cluster.kill(1)
        directory = cluster.replica_dir(1, "oldest")
        for path in [directory / "log-summary", *directory.glob(f"{0:020}.*")]:
            path.unlink()
        cluster.start(1)
        cluster.wait_for_state("oldest", leader=1)
        cluster.start(2)
        cluster.wait_for_state("oldest", isr=[1, 2])
        self.assertEqual(cluster.read("oldest"), records)

    def test_compaction_does_not_keep_a_moved_batch_at_its_wrong_offset(self):
        self.move_a_batch_inside_a_gap("cleaned")
        self.cluster.produce("cleaned", [(b"a", b"new")], hours_ago(2))
        self.cluster.produce("cleaned", [(b"e", b"new")])
        wait_for(
            "the next compaction", lambda: 0 not in self.stored_offsets(1, "cleaned")
        )
        self.assertEqual(
            [record.offset for record in self.cluster.read("cleaned")],
            [4, 6, 7, 8, 9, 10],
        )

    def test_a_raised_epoch_in_the_last_batch_of_a_killed_leader_is_replaced(self):
        cluster = self.cluster
        cluster.create("raised", [1, 2])
        records = cluster.produce("raised", [(b"key", b"first")])
        # The journal takes no batch of this size.
        records += cluster.produce("raised", [(b"key", b"x" * 900_000)])
        cluster.kill(101, 1, 2)
        segment = cluster.segments(1, "raised")[-1]
        flip_bit(segment, stored_batches(segment)[-1].position + 14)
        cluster.start(101, 1, 2)
        cluster.wait_until_ready(1, 2)
        records += cluster.produce("raised", [(b"key", b"later")])
        # The scrubber is off. If the damaged replica is elected, only a read finds the damage.
        self.assertTrue(cluster.read("raised") == records)
        cluster.ottla("partitions", "verify", check=False)
        wait_for(
            "identical replicas",
            lambda: (
                cluster.stored_bytes(1, "raised") == cluster.stored_bytes(2, "raised")
            ),
        )
        self.assertTrue(cluster.read("raised") == records)

    def test_an_unreplicated_batch_with_the_next_leaders_epoch_is_truncated(self):
        cluster = self.cluster
        cluster.create("raised", [1, 2], {"min.insync.replicas": 2})
        records = cluster.produce("raised", [(b"key", b"first")])
        cluster.stop(2)
        # The journal takes no batch of this size.
        cluster.produce("raised", [(b"key", b"x" * 900_000)], acks=1)
        cluster.kill(1)
        cluster.start(2)
        records += cluster.produce("raised", [(b"key", b"next leader")], acks=1)
        segment = cluster.segments(1, "raised")[-1]
        stale = stored_batches(segment)[-1]
        newer = stored_batches(cluster.segments(2, "raised")[-1])[-1]
        flip_bit(segment, stale.position + 15, stale.data[15] ^ newer.data[15])
        # The first start stores the wrong epoch, and ends before it reaches a leader.
        cluster.stop(101)
        epochs = segment.with_name("leader-epoch-checkpoint")
        cluster.start(1)
        wait_for("the recovery", lambda: f"{newer.data[15]} 1" in epochs.read_text())
        cluster.kill(1)
        cluster.start(101, 1)
        cluster.wait_for_state("raised", isr=[1, 2])
        self.assertTrue(decode(cluster.stored_bytes(1, "raised"))[0] == records)

    def test_a_damaged_segment_does_not_expire_with_older_records_after_it(self):
        cluster = self.cluster
        cluster.create(
            "backfill",
            [1, 2],
            {
                "segment.bytes": 1 << 20,
                "retention.ms": 5 * HOUR_MS,
                "min.insync.replicas": 1,
            },
        )
        for hours in (0, 10, 0):
            cluster.produce("backfill", [(b"key", b"x" * 900_000)], hours_ago(hours))
        cluster.stop(2)
        flip_bit(cluster.segments(1, "backfill")[0], 1000)
        cluster.ottla("partitions", "verify", "backfill", check=False)
        cluster.create("clock", [1], {"retention.ms": HOUR_MS})
        for end in (1, 2):
            cluster.produce("clock", [(b"key", b"expired")], hours_ago(10))
            wait_for(
                "a retention check",
                lambda end=end: cluster.list_offset("clock", -2) == end,
            )
        cluster.start(2)
        self.assertEqual(
            [record.offset for record in cluster.read("backfill")], [0, 1, 2]
        )
