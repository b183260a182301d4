"""The copy that a move to another log directory makes is damaged before it replaces the only replica."""

import unittest
from collections.abc import Callable
from pathlib import Path

import pytest
from kafka.protocol.admin import AlterReplicaLogDirsRequest

from support.cluster import Cluster
from support.segments import flip_bit
from support.waiting import wait_for

pytestmark = pytest.mark.slow

RATE = "replica.alter.log.dirs.io.max.bytes.per.second"


class DiskMoveTest(unittest.TestCase):
    def check_the_move_keeps_all_records(self, damage: Callable[[Path], object], *, is_stopped: bool) -> None:
        with Cluster(brokers=1, disks=2, settings={"ottla.scrub.bytes.per.second": 0, RATE: 1}) as cluster:
            cluster.create("orders", [1], {"segment.bytes": 1 << 20})
            for _ in range(5):
                cluster.produce("orders", [(b"key", bytes(400_000))])
            original = cluster.stored_bytes(1, "orders")
            target = next(path for path in cluster.log_dirs(1) if path != cluster.replica_dir(1, "orders").parent)
            cluster.request(1, AlterReplicaLogDirsRequest(version=1, dirs=[(str(target), [("orders", [0])])]))
            copied = wait_for("the first chunk", lambda: [p for p in target.glob("*-future/*.log") if p.stat().st_size > 800_000])
            if is_stopped:
                cluster.stop(1)
            damage(copied[0])
            if is_stopped:
                cluster.start(1)
                cluster.wait_until_ready(1)
            cluster.ottla("configs", "alter", "--broker", 1, "--set", f"{RATE}={1 << 30}")
            wait_for("the move", (target / "orders-0").exists)
            self.assertTrue(cluster.stored_bytes(1, "orders") == original, cluster.ottla("partitions", "verify", check=False).stdout)

    def test_a_flipped_bit_is_copied_again(self) -> None:
        self.check_the_move_keeps_all_records(lambda path: flip_bit(path, 1000), is_stopped=False)

    def test_a_bit_that_flipped_while_the_broker_was_stopped_is_copied_again(self) -> None:
        self.check_the_move_keeps_all_records(lambda path: flip_bit(path, 1000), is_stopped=True)

    def test_an_emptied_segment_is_copied_again(self) -> None:
        self.check_the_move_keeps_all_records(lambda path: path.write_bytes(b""), is_stopped=False)
