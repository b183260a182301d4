"""A leader that lacks committed records never makes the other replicas discard them."""

import shutil
import unittest

import pytest

from support.cluster import HOUR_MS, Cluster
from support.segments import decode
from support.waiting import poll, wait_for

pytestmark = pytest.mark.slow


def snapshot(cluster, broker):
    """Copies a running broker's files, and returns a function that restores them."""
    home, copy = cluster.home(broker), cluster.root / "snapshot"
    shutil.copytree(home, copy, ignore=shutil.ignore_patterns("*.tmp"))

    def restore(whole_volume=True):
        # The snapshot of a volume keeps the creation times of its files.
        for path in home.rglob("last-broker-epoch") if whole_volume else []:
            older = copy / path.relative_to(home)
            path.write_bytes(older.read_bytes())
            path.rename(older)
        shutil.rmtree(home)
        copy.rename(home)

    return restore


def stray_records(cluster, broker, topic):
    segments = sorted(cluster.home(broker).glob(f"{topic}-0.*-stray/*.log"))
    return [record for segment in segments for record in decode(segment.read_bytes())[0]]


def wait_for_doctor(cluster, text):
    wait_for(f"doctor to print {text!r}", lambda: text in " ".join(cluster.ottla("doctor", check=False).stdout.split()))


@pytest.mark.parametrize("is_old_copy", [False, True])
def test_a_damaged_broker_epoch_is_taken_from_the_stored_metadata(is_old_copy):
    with Cluster(brokers=1) as cluster:
        cluster.create("orders", [1])
        restore = snapshot(cluster, 1)
        cluster.stop(1)
        cluster.resume()
        records = cluster.produce("orders", [(b"key", b"value")])
        cluster.kill(1)
        if is_old_copy:
            restore()
        next(cluster.home(1).rglob("last-broker-epoch")).write_bytes(b"damaged")
        cluster.start(1)
        if is_old_copy:
            wait_for("the copy to be recognised", lambda: "restored from an old copy" in cluster.log(1))
        else:
            assert cluster.read("orders") == records


class ElectionTest(unittest.TestCase):
    def test_a_restored_leader_is_replaced_by_followers_with_a_higher_high_watermark(self):
        with Cluster() as cluster:
            topics = {"orders": "delete", "state": "compact", "emptied": "delete"}
            for topic, policy in topics.items():
                cluster.create(topic, [1, 2, 3], {"cleanup.policy": policy})
            records = {"orders": cluster.fill("orders", 1), "state": [], "emptied": []}
            restore = snapshot(cluster, 1)
            for topic in topics:
                records[topic] += cluster.fill(topic, 1)
            cluster.ottla("topics", "delete-records", "emptied", "--partition", 0, "--before-offset", 50, "--yes")
            records["emptied"] = []
            cluster.stop(2, 3)
            cluster.wait_for_state("orders", isr=[1])
            cluster.kill(1)
            restore()
            cluster.start(1)
            cluster.wait_for_state("orders", leader=1)
            cluster.start(2, 3)
            for topic in topics:
                cluster.wait_for_state(topic, isr=[1, 2, 3])
                self.assertEqual(cluster.read(topic), records[topic])
            self.assertEqual(cluster.list_offset("emptied", -1), 50)

    def test_a_restored_leaders_uncommitted_write_does_not_replace_committed_records(self):
        with Cluster() as cluster:
            cluster.create("orders", [1, 2, 3], {"min.insync.replicas": 2})
            records = cluster.fill("orders", 1)
            restore = snapshot(cluster, 1)
            records += cluster.fill("orders", 1)
            for broker in (3, 2, 1):
                (cluster.kill if broker == 1 else cluster.stop)(broker)
            restore()
            cluster.start(1)
            cluster.produce("orders", [(b"key", b"after the restore")], acks=1)
            cluster.kill(1)
            cluster.start(1)
            cluster.produce("orders", [(b"key", b"after another restart")], acks=1)
            cluster.start(3)
            wait_for_doctor(cluster, "No leader is elected while a better copy may exist")
            cluster.start(2)
            cluster.wait_for_state("orders", isr=[1, 2, 3])
            self.assertEqual(cluster.read("orders"), records)
            self.assertEqual(stray_records(cluster, 1, "orders"), [])

    def check_a_restored_replica_waits(self, min_isr, end, whole_volume):
        with Cluster() as cluster:
            cluster.create("orders", [1, 2, 3], {"min.insync.replicas": min_isr})
            records = cluster.fill("orders", 1)
            restore = snapshot(cluster, 1)
            cluster.stop(3)
            records += cluster.fill("orders", 1)
            cluster.stop(2)
            shutil.rmtree(cluster.home(2) / "hints")
            end(cluster, 1)
            restore(whole_volume)
            cluster.start(1, 3)
            cluster.wait_until_ready(1, 3)
            self.assertFalse(poll(lambda: cluster.state("orders").leader != -1, 1))
            cluster.start(2)
            cluster.wait_for_state("orders", isr=[1, 2, 3])
            self.assertEqual(cluster.read("orders"), records)

    def test_a_volume_that_was_restored_after_a_shutdown_does_not_lead_a_lagging_replica(self):
        self.check_a_restored_replica_waits(2, Cluster.stop, whole_volume=True)

    def test_files_that_were_restored_after_a_crash_do_not_lead_alone(self):
        self.check_a_restored_replica_waits(1, Cluster.kill, whole_volume=False)

    def check_a_compacted_last_batch_is_no_stray(self, is_copied):
        with Cluster(settings={"log.cleaner.backoff.ms": 200}) as cluster:
            cluster.create("state", [1, 2, 3], {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0, "segment.ms": HOUR_MS})
            cluster.produce("state", [(b"key", b"old")], HOUR_MS)
            cluster.stop(3)
            if is_copied:
                cluster.produce("state", [(b"other", b"of the same epoch")], HOUR_MS)
            for broker in (2, 1):
                cluster.stop(broker)
            shutil.rmtree(cluster.home(3) / "hints")
            cluster.start(1, 2)
            for hour in (1, 1, 5, 9):
                cluster.produce("state", [(b"key", b"new")], hour * HOUR_MS)
            wait_for("the compaction", lambda: cluster.read("state")[0].offset > 0)
            if is_copied:
                cluster.wait_for_state("state", isr=[1, 2])
                leader = cluster.state("state").leader
                follower = 3 - leader
                cluster.stop(follower)
                shutil.rmtree(cluster.home(follower))
                cluster.start(follower)
                cluster.wait_for_state("state", isr=[1, 2])
                cluster.stop(leader)
                cluster.start(leader)
            cluster.start(3)
            cluster.wait_for_state("state", isr=[1, 2, 3])
            self.assertEqual(stray_records(cluster, 3, "state"), [])

    def test_a_last_batch_that_the_leader_has_compacted_does_not_become_a_stray(self):
        self.check_a_compacted_last_batch_is_no_stray(is_copied=False)

    def test_a_last_batch_does_not_become_a_stray_if_the_leader_copied_the_compacted_log(self):
        self.check_a_compacted_last_batch_is_no_stray(is_copied=True)

    def test_a_sole_replica_without_a_directory_is_recovered_and_its_journal_reported(self):
        with Cluster(brokers=1) as cluster:
            cluster.create("orders", [1])
            cluster.fill("orders", 1)
            cluster.stop(1)
            cluster.start(1)
            cluster.wait_until_ready(1)
            cluster.create("other", [1])

            def is_journaled():
                for topic in ("other", "orders"):
                    cluster.produce(topic, [(b"key", f"journaled {topic}".encode())])
                return any(b"journaled orders" in path.read_bytes() for path in cluster.home(1).glob("*.journal"))

            wait_for("the journal", is_journaled)
            cluster.kill(1)
            shutil.rmtree(cluster.replica_dir(1, "orders"))
            journal = list(cluster.home(1).glob("*.journal"))
            cluster.start(1)
            cluster.wait_until_ready(1)
            wait_for("the recovery", lambda: "recovered" in cluster.ottla("partitions", "recover", "orders", "--yes", check=False).stdout)
            self.assertEqual(cluster.read("orders"), [])
            records = cluster.produce("orders", [(b"key", b"new")])
            cluster.stop(1)
            cluster.start(1)
            self.assertEqual(cluster.read("orders"), records)
            wait_for_doctor(cluster, "could not replay a journal")
            for path in journal:
                path.unlink()
            self.assertNotIn("journal", cluster.ottla("doctor", check=False).stdout)

    def test_a_recovery_accepts_only_one_loss_of_a_directory(self):
        with Cluster(brokers=1) as cluster:
            cluster.create("orders", [1])
            for _ in range(2):
                cluster.fill("orders", 1)
                cluster.stop(1)
                shutil.rmtree(cluster.replica_dir(1, "orders"))
                cluster.start(1)
                cluster.wait_until_ready(1)
                self.assertFalse(cluster.replica_dir(1, "orders").exists())
                wait_for("the recovery", lambda: "recovered" in cluster.ottla("partitions", "recover", "orders", "--yes", check=False).stdout)
                self.assertEqual(cluster.read("orders"), [])

    def test_a_replica_with_a_known_loss_waits_for_the_other(self):
        with Cluster(brokers=2) as cluster:
            records = {}
            for topic in ("waits", "accepted"):
                cluster.create(topic, [1, 2], {"min.insync.replicas": 1})
                records[topic] = cluster.fill(topic, 2)
            cluster.stop(2)
            cluster.stop(1)
            for topic in records:
                cluster.segments(1, topic)[-1].unlink()
            cluster.start(1)
            wait_for_doctor(cluster, "No leader is elected while a better copy may exist")
            cluster.ottla("partitions", "recover", "accepted", "--yes")
            self.assertEqual(cluster.state("waits").leader, -1)
            cluster.start(2)
            for topic in records:
                cluster.wait_for_state(topic, isr=[1, 2])
            self.assertEqual(cluster.read("waits"), records["waits"])
            self.assertEqual(cluster.read("accepted"), records["accepted"][:50])
            self.assertEqual(stray_records(cluster, 2, "accepted"), records["accepted"][50:])

    def test_a_loss_beyond_a_lagging_replica_is_reported_and_its_files_can_be_put_back(self):
        with Cluster(brokers=2) as cluster:
            cluster.create("orders", [1, 2], {"min.insync.replicas": 1})
            shared = cluster.fill("orders", 2)
            cluster.stop(2)
            records = shared + cluster.fill("orders", 1)
            cluster.stop(1)
            segment = cluster.segments(1, "orders")[-1]
            moved = segment.rename(cluster.root / segment.name)
            cluster.start(1, 2)
            cluster.wait_for_state("orders", isr=[1, 2])
            self.assertEqual(cluster.read("orders"), shared)
            wait_for_doctor(cluster, "may have been lost on broker 1")
            cluster.stop(1)
            moved.rename(segment)
            cluster.start(1)
            wait_for("the restored records", lambda: cluster.read("orders") == records)
            cluster.wait_for_state("orders", isr=[1, 2])

    def test_the_last_copy_stays_offline_without_a_topic_id(self):
        with Cluster(brokers=1) as cluster:
            cluster.create("orders", [1])
            records = cluster.fill("orders", 1)
            cluster.kill(1)
            for checkpoint in cluster.home(1).glob("*check*"):
                checkpoint.unlink()
            moved = (cluster.replica_dir(1, "orders") / "partition.metadata").rename(cluster.root / "partition.metadata")
            for _ in range(2):
                cluster.start(1)
                cluster.wait_until_ready(1)
                cluster.stop(1)
                self.assertFalse(cluster.replica_dir(1, "orders").exists())
            (stray,) = cluster.home(1).glob("orders-0.*-stray")
            moved.rename(stray / moved.name)
            cluster.start(1)
            self.assertEqual(cluster.read("orders"), records)

    def test_the_metadata_corrects_a_topic_id_that_no_checkpoint_lists(self):
        with Cluster(brokers=1) as cluster:
            cluster.create("orders", [1])
            records = cluster.fill("orders", 1)
            cluster.kill(1)
            path = cluster.replica_dir(1, "orders") / "partition.metadata"
            text = path.read_text()
            path.write_text(text[:-5] + ("B" if text[-5] == "C" else "C") + text[-4:])
            cluster.start(1)
            self.assertEqual(cluster.read("orders"), records)
            self.assertEqual(path.read_text(), text)

    def test_an_operator_chooses_between_different_committed_records(self):
        with Cluster(brokers=2) as cluster:
            cluster.create("orders", [1, 2], {"min.insync.replicas": 1})
            records = cluster.fill("orders", 1)
            restore = snapshot(cluster, 1)
            records += cluster.fill("orders", 1)
            cluster.stop(2)
            cluster.stop(1)
            restore()
            cluster.start(1)
            newer = cluster.produce("orders", [(b"key", b"after the restore")])
            cluster.start(2)
            wait_for_doctor(cluster, "have different committed records")
            self.assertIn("broker 7", cluster.ottla("partitions", "recover", "--leader", 7, "orders", "--yes", check=False).stderr)
            cluster.ottla("partitions", "recover", "--leader", 2, "orders", "--yes")
            cluster.wait_for_state("orders", isr=[1, 2])
            self.assertEqual(cluster.read("orders"), records)
            self.assertEqual(stray_records(cluster, 1, "orders"), newer)

    def test_an_unwritable_directory_does_not_hide_a_restored_backup(self):
        with Cluster(brokers=1, disks=2) as cluster:
            cluster.create("orders", [1])
            cluster.stop(1)
            restore = snapshot(cluster, 1)
            cluster.start(1)
            cluster.fill("orders", 1)
            cluster.stop(1)
            restore()
            # Like a full disk, this keeps the broker from recording its incarnation there.
            (cluster.log_dirs(1)[1] / "registering.tmp").mkdir()
            cluster.start(1)
            wait_for("the warning", lambda: "restored from an old copy" in cluster.log(1))
            cluster.wait_for_state("orders", replicas=[1], leader=-1)

    def test_a_new_replica_stores_which_tombstones_it_may_lack(self):
        with Cluster(brokers=2) as cluster:
            cluster.create("state", [1], {"cleanup.policy": "compact"})
            cluster.fill("state", 1)
            cluster.stop(1)
            (cluster.replica_dir(1, "state") / "removal-checkpoint").write_text("30\n")
            cluster.start(1)
            cluster.wait_until_ready(1)
            cluster.ottla("partitions", "reassign", "--topic", "state", "--partition", 0, "--to", "1,2")
            cluster.wait_for_state("state", isr=[1, 2])
            self.assertEqual((cluster.replica_dir(2, "state") / "removal-checkpoint").read_text(), "30\n")
