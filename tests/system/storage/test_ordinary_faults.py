"""After crashes, power failures and hung disks, the cluster is whole without a command, and raises no alarm."""

import shutil
import subprocess
import unittest

import pytest

from support.cluster import Cluster
from support.waiting import wait_for

pytestmark = pytest.mark.slow


def strays(cluster):
    return list(cluster.root.glob("node-*/*-stray"))


def wait_until_healthy(cluster):
    wait_for("doctor to find no problem", cluster.is_healthy)


class OrdinaryFaultsTest(unittest.TestCase):
    def test_topics_without_sync_get_their_best_log_after_a_power_failure(self):
        with Cluster(settings={"log.flush.interval.messages": 10000}) as cluster:
            records = {}
            for topic, replicas in {"orders": [1, 2, 3], "alone": [1]}.items():
                cluster.create(topic, replicas)
                records[topic] = cluster.fill(topic, 1)
            for broker in (3, 2, 1):
                cluster.kill(broker)
                (cluster.home(broker) / "last-boot").unlink()
            cluster.start(1, 2, 3)
            cluster.wait_for_state("orders", isr=[1, 2, 3])
            self.assertEqual({topic: cluster.read(topic) for topic in records}, records)
            wait_until_healthy(cluster)

    def test_a_returning_leader_truncates_its_uncommitted_tail_and_follows_a_deletion(self):
        with Cluster() as cluster:
            records = {}
            for topic in ("orders", "trimmed"):
                cluster.create(topic, [1, 2, 3], {"min.insync.replicas": 2})
                records[topic] = cluster.fill(topic, 1)
            cluster.stop(3)
            cluster.stop(2)
            cluster.produce("orders", [(b"key", b"not replicated")], acks=1)
            cluster.ottla("topics", "delete-records", "trimmed", "--partition", 0, "--before-offset", 20, "--yes")
            cluster.kill(1)
            cluster.start(2)
            records["orders"] += cluster.produce("orders", [(b"key", b"of a leader that never failed")], acks=1)
            self.assertEqual(cluster.list_offset("trimmed", -2), 20)
            cluster.start(1, 3)
            for topic in records:
                cluster.wait_for_state(topic, leader=2, isr=[1, 2, 3])
            self.assertEqual((cluster.read("orders"), cluster.read("trimmed")), (records["orders"], records["trimmed"][20:]))
            self.assertEqual(strays(cluster), [])
            wait_until_healthy(cluster)

    def test_a_configured_unclean_election_leaves_a_copy_that_gives_way_and_only_a_note(self):
        with Cluster(brokers=2) as cluster:
            cluster.create("orders", [1, 2], {"min.insync.replicas": 1, "unclean.leader.election.enable": "true"})
            cluster.stop(2)
            cluster.fill("orders", 3)
            cluster.stop(1)
            cluster.start(2)
            cluster.produce("orders", [(b"key", b"after the election")])
            cluster.start(1)
            cluster.wait_for_state("orders", isr=[1, 2])
            wait_until_healthy(cluster)
            self.assertIn("Broker 1 truncated records", cluster.ottla("doctor", check=False).stdout)
            cluster.ottla("configs", "alter", "--cluster", "--set", f"ottla.disk.reserve.bytes={1 << 60}")
            wait_for("the removal of the copy", lambda: not strays(cluster))

    def test_a_leader_whose_disk_hangs_is_replaced_and_returns(self):
        with Cluster() as cluster:
            cluster.create("orders", [1, 2, 3])
            records = cluster.fill("orders", 1)
            calls = "fsync,fdatasync"
            hang = [shutil.which("strace"), "-fqo", "/dev/null", f"-etrace={calls}", f"-einject={calls}:delay_enter=120s"]
            with subprocess.Popen([*hang, "-p", str(cluster.processes[1].pid)]) as strace:
                try:
                    # Every broker syncs a metadata change.
                    cluster.create("other", [2])
                    wait_for("another leader", lambda: cluster.state("orders").leader in (2, 3))
                    self.assertFalse(cluster.is_ready(1))
                    records += cluster.produce("orders", [(b"key", b"while the disk hangs")])
                finally:
                    strace.kill()
            cluster.wait_for_state("orders", isr=[1, 2, 3])
            self.assertEqual(cluster.read("orders"), records)
            wait_until_healthy(cluster)
