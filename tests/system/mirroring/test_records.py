"""A gap or a divergence stalls the link until it is repaired, whatever happens in between."""

import contextlib
import shutil

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from support.site import Broker, Controller, MirrorTest, retry_until, values
from support.waiting import TIMEOUT

pytestmark = pytest.mark.slow

COMPACTED = {"cleanup.policy": "compact", "segment.ms": 100, "min.cleanable.dirty.ratio": 0}


class RecordsTest(MirrorTest):
    def setUp(self):
        self.east, self.west = self.site(), self.site()

    def save(self, name):
        self.east.stop()
        shutil.copytree(self.east.data, self.east.root / name)
        self.east.start()

    def restore(self, name):
        self.east.stop()
        shutil.rmtree(self.east.data)
        shutil.copytree(self.east.root / name, self.east.data)
        self.east.start()

    def delete_before(self, offset):
        self.east.ottla("topics", "delete-records", "t", "--partition", 0, "--before-offset", offset, "--yes")

    def keep_tombstones(self, millis):
        self.east.ottla("configs", "alter", "--topic", "t", "--set", f"delete.retention.ms={millis}")

    def erase_key(self):
        """Deletes the key `gone` at the source, and waits until its tombstone is gone too."""
        self.east.produce("t", [None], key="gone")
        retry_until("compaction", lambda: self.east.produce("t", ["x"], key="kept") or self.keys(self.east) == {b"kept"})

    def keys(self, site):
        return {key for _, key, _ in site.read("t")}

    def link_after_backup(self, *options):
        self.east.create("t")
        self.east.produce("t", values("saved", 7))
        self.save("backup")
        self.east.produce("t", values("unsaved", 9))
        self.west.link(self.east, *options)

    def link_compacted(self, retention_ms):
        self.east.create("t", COMPACTED | {"delete.retention.ms": retention_ms})
        self.east.produce("t", ["secret"], key="gone")
        self.west.link(self.east)

    def test_a_restore_is_found_although_epochs_and_offsets_match(self):
        self.link_after_backup()
        self.west.pause()
        self.restore("backup")
        self.east.produce("t", values("other", 12))
        self.west.mirror("resume")
        self.west.wait_for_status("offsets 7 to 15")
        self.west.mirror("promote", "--dry-run", succeeds=False)
        self.west.mirror("resync", "--yes")
        self.west.mirror("promote")
        self.assertEqual(self.west.read("t"), self.east.read("t"))

    def test_a_divergence_outlasts_its_evidence_and_ends_when_the_records_return(self):
        self.link_after_backup()
        self.save("complete")
        self.restore("backup")
        self.west.wait_for_status("offsets 7 to 15")
        self.west.stop()
        self.east.produce("t", values("other", 12))
        self.delete_before(16)
        self.west.start()
        retry_until("the blocker", lambda: "offsets 7 to 15" in self.west.mirror("promote", "--dry-run", succeeds=False))
        self.assertIn("t-0: stalled", self.west.mirror("failover", "--dry-run"))
        self.restore("complete")
        self.west.mirror("promote")
        self.assertEqual(self.west.read("t"), self.east.read("t"))

    def test_an_empty_mirror_does_not_skip_records(self):
        self.east.create("t")
        self.west.link(self.east)
        self.west.stop()
        self.east.produce("t", values("v", 9))
        self.delete_before(4)
        self.west.start()
        self.west.wait_for_status("deleted the records at offsets 0 to 3")
        self.west.mirror("resync", "--yes")
        self.assertIn("t-0 below offset 4", self.west.mirror("promote"))
        self.assertEqual(self.west.read("t"), self.east.read("t"))

    def test_a_first_copy_starts_again_when_the_source_deletes_ahead_of_it(self):
        self.east.create("t")
        self.east.produce("t", ["x" * 20_000] * 60)
        self.west.mirror("create", "--source-servers", self.east.address, "--rate-limit", "20K")
        retry_until("the first records", lambda: any(log.stat().st_size for log in self.west.data.glob("t-0*/*.log")))
        self.delete_before(58)
        self.west.mirror("status", "--wait-for-lag", 0)
        self.assertIn("t-0 below offset 58", self.west.mirror("promote"))
        self.assertEqual(self.west.read("t"), self.east.read("t"))

    def test_an_archive_keeps_its_records_across_gaps(self):
        self.east.create("t")
        self.east.produce("t", values("old", 10))
        self.west.link(self.east, "--own-retention")
        expected = set(self.east.read("t"))
        # The source's log starts inside a later batch, inside the next batch, and at its end.
        for start in (17, 22, 40):
            self.west.pause()
            self.east.produce("t", values("new", 10), batch=5)
            self.delete_before(start)
            expected |= set(self.east.read("t"))
            self.west.mirror("resume")
            self.west.wait_for_status(f"to {start - 1} before they were copied")
            self.assertIn("keep the copied records", self.west.mirror("resync", "--yes"))
            self.west.mirror("status", "--wait-for-lag", 0)
        self.west.stop()
        self.west.start()
        self.west.mirror("promote")
        self.west.produce("t", ["last"])
        self.assertLessEqual(expected | {(40, None, b"last")}, set(self.west.read("t")))

    def test_a_gap_may_span_an_election_and_a_restored_source_fills_it(self):
        self.east.create("t")
        self.east.produce("t", values("old", 5))
        self.west.link(self.east, "--own-retention")
        self.west.pause()
        self.save("backup")
        self.east.produce("t", values("lost", 5))
        self.delete_before(10)
        self.west.mirror("resume")
        self.west.wait_for_status("before they were copied")
        self.west.mirror("resync", "--yes")
        self.west.mirror("status", "--wait-for-lag", 0)
        self.west.stop()
        self.west.start()
        self.east.produce("t", ["next"])
        retry_until("the record after the gap", lambda: (10, None, b"next") in self.west.read("t"))
        self.restore("backup")
        self.west.wait_for_status("offsets 5 to 10")
        self.east.produce("t", values("other", 9))
        self.west.mirror("resync", "--yes")
        self.west.mirror("promote")
        self.assertEqual(self.west.read("t"), self.east.read("t"))

    def test_a_restore_is_found_although_the_mirror_has_no_record_left(self):
        self.link_after_backup()
        self.delete_before(16)
        retry_until("an empty mirror", lambda: not self.west.read("t"))
        self.west.pause()
        self.restore("backup")
        self.east.produce("t", values("other", 12))
        self.west.mirror("resume")
        self.west.wait_for_status("offsets 0 to 15")
        self.west.mirror("resync", "--yes")
        self.west.mirror("promote")
        self.assertEqual(self.west.read("t"), self.east.read("t"))

    def test_a_longer_retention_does_not_hide_a_missed_tombstone(self):
        self.link_compacted(500)
        self.west.pause()
        self.erase_key()
        self.keep_tombstones(3_600_000)
        self.west.mirror("resume")
        retry_until("the setting", lambda: self.west.configs("t")["delete.retention.ms"] == "3600000")
        self.west.stop()
        self.west.start()
        self.west.wait_for_status("removed tombstones")
        self.west.mirror("resync", "--yes")
        self.west.mirror("promote")
        self.assertEqual(self.keys(self.west), {b"kept"})

    def test_a_retention_that_was_shortened_during_a_pause_counts(self):
        self.link_compacted(3_600_000)
        self.west.pause()
        self.keep_tombstones(500)
        self.erase_key()
        self.west.mirror("resume")
        self.west.wait_for_status("removed tombstones")

    def test_a_purge_within_one_pause_is_found(self):
        self.link_compacted(3_600_000)
        self.west.pause()
        self.keep_tombstones(500)
        self.erase_key()
        self.keep_tombstones(3_600_000)
        self.west.mirror("resume")
        self.west.mirror("promote", "--dry-run", succeeds=False)
        self.west.wait_for_status("removed tombstones")
        self.west.mirror("resync", "--yes")
        self.west.mirror("promote")
        self.assertEqual(self.keys(self.west), {b"kept"})

    def test_a_gap_is_appended_only_once_the_controller_has_stored_it(self):
        controller = self.enterContext(Controller())
        self.east, self.west = self.site(users=["link"]), self.enterContext(Broker(controller))
        self.east.create("t", COMPACTED)
        self.east.produce("t", ["first"], key="copied")
        for resource in ("--cluster", "--topic=t"):
            self.east.ottla("acls", "add", "--principal=User:link", "--operation=all", resource)
        self.west.mirror("create", "--accept-new-readers", "--source-config", self.east.client_file("link"))
        self.west.mirror("status", "--wait-for-lag", 0)
        reading = ("--principal=User:link", "--operation=read", "--topic=t")
        self.east.ottla("acls", "add", *reading, "--deny")
        self.west.wait_for_status("rejects the fetch")
        retry_until("compaction", lambda: self.east.produce("t", ["x"], key="kept") or self.east.read("t")[1][0] > 1)
        controller.stop()
        self.east.ottla("acls", "remove", *reading)
        self.west.wait_for_status("waits for this cluster's controller")
        self.assertEqual(self.keys(self.west), {b"copied"})
        controller.start()
        retry_until("the records after the gap", lambda: b"kept" in self.keys(self.west))

    def test_a_first_copy_compares_the_keys(self):
        self.east.create("t", COMPACTED)
        self.east.produce("t", ["a" * 17_000], key="small")
        self.east.produce("t", ["replaced", "b" * 900_000], key="large")
        retry_until("compaction", lambda: self.east.produce("t", ["x"], key="kept") or self.east.read("t")[1][0] > 1)
        # The second fetch has the gap, and uses up the rate limit for minutes.
        self.west.mirror("create", "--source-servers", self.east.address, "--rate-limit=5K")
        self.west.wait_for_status("deleted keys may remain")
        # Groups can move before the keys are compared.
        there, here = (
            self.enterContext(contextlib.closing(Consumer(site.client() | {"group.id": "moving"}))) for site in (self.east, self.west)
        )
        retry_until("a commit", lambda: there.commit(offsets=[TopicPartition("t", 0, 1)], asynchronous=False))
        retry_until("the copied offset", lambda: here.committed([TopicPartition("t", 0)], TIMEOUT)[0].offset == 1)
        self.assertIn("deleted keys may remain", self.west.mirror("failover", "--dry-run"))
        self.west.mirror("throttle", 0)
        self.west.mirror("promote")
        self.assertEqual(self.keys(self.west), {b"small", b"large", b"kept"})

    def test_a_restore_is_found_although_the_differing_records_are_compacted(self):
        self.east.create("t", COMPACTED)
        self.east.produce("t", ["v"], key="saved")
        self.save("backup")
        self.east.produce("t", ["v"], key="unsaved")
        self.west.link(self.east)
        self.west.pause()
        self.restore("backup")
        self.east.produce("t", ["replaced", "last"], key="other")
        new_keys = iter(values("key", 1000))
        retry_until("compaction", lambda: self.east.produce("t", ["v"], key=next(new_keys)) or self.east.read("t")[1][0] > 1)
        self.west.mirror("resume")
        self.west.wait_for_status("keys that the source lacks")
        self.west.mirror("resync", "--yes")
        self.west.mirror("promote")
        self.assertEqual(self.keys(self.west), self.keys(self.east))

    def test_a_log_end_that_the_source_has_deleted_is_named_as_unchecked(self):
        self.link_after_backup("--own-retention")
        self.save("complete")
        self.east.produce("t", ["next"])
        retry_until("the copy", lambda: len(self.west.read("t")) == 17)
        self.assertNotIn("no record left to compare", self.west.mirror("status", succeeds=None))
        self.west.pause()
        self.restore("complete")
        self.east.produce("t", values("other", 3))
        self.delete_before(17)
        self.west.mirror("resume")
        self.west.wait_for_status("no record left to compare")
        self.assertIn("no record left to compare", self.west.mirror("failover", "--dry-run"))
        self.assertIn("no record left to compare", self.west.mirror("promote"))

    def test_an_archive_of_an_expired_topic_resumes_without_a_warning(self):
        for topic in ("t", "first", "second", "third"):
            self.east.create(topic)
        self.east.produce("t", ["expired"])
        self.west.link(self.east, "--own-retention")
        self.delete_before(1)
        # A fetch that has found an idle topic's record has listed all partitions.
        for topic in ("first", "second", "third"):
            self.east.produce(topic, ["x"])
            retry_until("the copy", lambda topic=topic: self.west.read(topic))
        self.east.stop()
        self.east.start()
        self.east.produce("t", ["next"])
        retry_until("the copy", lambda: len(self.west.read("t")) == 2)
        self.assertNotIn("no record left to compare", self.west.mirror("promote"))

    def test_ordinary_compaction_during_a_pause_does_not_stall(self):
        self.link_compacted(3_600_000)
        producer = Producer(self.east.client() | {"transactional.id": "undone"})
        producer.init_transactions()
        producer.begin_transaction()
        producer.produce("t", "v", "aborted")
        producer.flush()
        producer.abort_transaction()
        self.east.produce("t", ["first"], key="kept")
        retry_until("the copy", lambda: b"kept" in self.keys(self.west))
        self.west.pause()
        self.east.produce("t", ["uncopied", None], key="gone", batch=2)
        retry_until("compaction", lambda: self.east.produce("t", ["x"], key="kept") or self.east.read("t")[0][2] is None)
        self.west.mirror("resume")
        self.west.mirror("promote")
        self.assertIn((5, b"gone", None), self.west.read("t"))

    def test_a_restore_is_found_although_the_archives_own_retention_has_emptied_it(self):
        self.west = self.site({"log.retention.check.interval.ms": 200, "log.initial.task.delay.ms": 0})
        self.link_after_backup("--own-retention")
        self.west.ottla("configs", "alter", "--topic", "t", "--set", "retention.ms=1")
        retry_until("an empty mirror", lambda: not self.west.read("t"))
        self.west.pause()
        self.west.mirror("resume")
        self.west.mirror("status", "--wait-for-lag", 0)
        self.west.mirror("promote", "--dry-run")
        self.west.stop()
        self.restore("backup")
        self.east.produce("t", values("other", 12))
        self.west.start()
        self.west.wait_for_status("offsets 0 to 15")
        self.west.ottla("configs", "alter", "--topic", "t", "--set", "retention.ms=-1")
        self.west.mirror("resync", "--yes")
        self.west.mirror("promote")
        self.assertEqual(self.west.read("t"), self.east.read("t"))

    def test_a_deletion_before_the_first_fetch_is_a_loss_for_an_archive(self):
        self.east = self.site(users=["link"])
        self.east.create("t")
        self.east.produce("t", values("v", 9))
        self.delete_before(2)
        allow = ("acls", "add", "--principal", "User:link", "--operation")
        self.east.ottla(*allow, "all", "--cluster")
        for operation in ("Describe", "DescribeConfigs"):
            self.east.ottla(*allow, operation, "--topic=t")
        self.west.mirror("create", "--accept-new-readers", "--source-config", self.east.client_file("link"), "--own-retention")
        self.west.wait_for_status("rejects the fetch")
        self.delete_before(4)
        self.east.ottla(*allow, "Read", "--topic=t")
        self.west.wait_for_status("to 3 before they were copied")
        self.west.mirror("promote", "--dry-run", succeeds=False)
        self.west.mirror("resync", "--yes")
        self.assertIn("t-0 below offset 4", self.west.mirror("promote"))

    def test_nothing_is_copied_under_a_compaction_that_the_source_has_ended(self):
        self.link_compacted(3_600_000)
        self.east.ottla("configs", "alter", "--topic", "t", "--set", "cleanup.policy=delete")
        retry_until("the setting", lambda: self.east.produce("t", ["x"], key="k") or self.west.configs("t")["cleanup.policy"] == "delete")
        self.west.mirror("promote")
        # The first records may be copied under settings that the fetcher read within the last second.
        self.assertLessEqual(set(self.east.read("t")[6:]), set(self.west.read("t")))

    def test_the_mirror_of_a_resynced_mirror_stalls_too(self):
        self.link_compacted(5_000)
        north = self.site()
        north.link(self.west)
        self.west.pause()
        self.erase_key()
        self.keep_tombstones(3_600_000)
        self.west.mirror("resume")
        for site in (self.west, north):
            site.wait_for_status("mirror resync")
            site.mirror("resync", "--yes")
            site.mirror("status", "--wait-for-lag", 0)
            self.assertEqual(self.keys(site), {b"kept"})
