"""Mirror links between clusters whose records are only in the object store."""

import pytest

from support.waiting import TIMEOUT, wait_for
from tiering.tiered import EVICTED, TieringTest, send

pytestmark = pytest.mark.slow


class TieredMirrors(TieringTest):
    def link(self, configs=EVICTED, replicas=(1,)):
        primary, standby = self.cluster(brokers=len(replicas)), self.cluster()
        primary.create("orders", list(replicas), configs)
        primary.write("orders", b"first", until="local_start")
        standby.ottla("mirror", "create", "dr", "--source-servers", primary.bootstrap)
        self.wait_for_copy(primary, standby)
        return primary, standby

    def wait_for_copy(self, source, mirror):
        wait_for("the copy", lambda: mirror.list_offset("orders", -1) == source.list_offset("orders", -1))

    def turn(self, command, mirror, source):
        servers = ("--peer-bootstrap-server", source.bootstrap, "--reverse-servers", mirror.bootstrap)
        mirror.ottla("mirror", command, "dr", *servers, *(["--yes"] if command == "failback" else []))

    def check_equal(self, source, mirror, values):
        self.wait_for_copy(source, mirror)
        mirror.wait_for_column("orders", "local_start")
        self.assertEqual(mirror.values("orders"), values)

    def test_a_mirror_is_tiered_follows_deletions_and_reverses_twice(self):
        primary, standby = self.link()
        self.check_equal(primary, standby, [b"first"])
        standby.stop(1)
        standby.resume()
        primary.write("orders", b"second")
        primary.ottla("topics", "delete-records", "orders", "--partition", 0, "--before-offset", 1, "--yes")
        wait_for("the deletion", lambda: standby.list_offset("orders", -2) == 1)
        self.turn("reverse", standby, primary)
        standby.write("orders", b"third")
        self.turn("reverse", primary, standby)
        primary.write("orders", b"fourth")
        for cluster in (primary, standby):
            self.check_equal(primary, cluster, [b"second", b"third", b"fourth"])

    def test_only_the_source_decides_which_records_expire(self):
        primary, standby = self.link()
        primary.kill(*primary.nodes)
        standby.wait_for_column("orders", "local_start")
        standby.alter("orders", "retention.ms=1")
        self.wait_for_renewals(5)
        self.assertEqual(standby.values("orders"), [b"first"])

    def test_a_failback_removes_and_saves_uploaded_records_and_keeps_the_earlier_objects(self):
        primary, standby = self.link(replicas=(1, 2))
        common = set(self.objects("segment"))
        producer = primary.transactional("app")
        producer.begin_transaction()
        send(producer, "orders", b"aborted by the failover")
        self.wait_for_copy(primary, standby)
        standby.ottla("mirror", "failover", "dr", "--yes")
        producer.commit_transaction(TIMEOUT)
        primary.write("orders", b"diverged", until="local_start")
        standby.write("orders", b"second", b"third")
        self.turn("failback", standby, primary)
        self.check_equal(standby, primary, [b"first", b"second", b"third"])
        primary.wait_for_state("orders", isr=[1, 2])
        self.assertTrue(any(b"diverged" in path.read_bytes() for path in primary.root.glob("*/*stray*/*.log")))
        self.turn("reverse", primary, standby)
        self.wait_for_renewals(10)
        self.assertLessEqual(common, set(self.objects("segment")))
        primary.ottla("tier", "verify")

    def test_metadata_that_has_lost_a_truncation_takes_the_shorter_manifest(self):
        primary, standby = self.link()
        standby.ottla("mirror", "failover", "dr", "--yes")
        primary.alter("orders", "local.retention.ms=-2")
        primary.write("orders", b"diverged", b"diverged", b"diverged")
        for node in primary.nodes:
            primary.stop(node)
        snapshot = self.clone(primary)
        primary.resume()
        standby.write("orders", b"second")
        self.turn("failback", standby, primary)
        self.wait_for_copy(standby, primary)
        primary.wait_for_column("orders", "tiered_end")
        primary.kill(*primary.nodes)
        snapshot.resume()
        snapshot.wait_for_problem("another copy")
        snapshot.ottla("tier", "claim", "--yes")
        wait_for("the shorter log", lambda: snapshot.list_offset("orders", -1) == 2)
        self.assertEqual(snapshot.values("orders"), [b"first", b"second"])

    def test_a_failback_brings_back_the_value_that_compaction_replaced_by_a_diverged_one(self):
        primary, standby = self.link(EVICTED | {"cleanup.policy": "compact", "max.compaction.lag.ms": 500})
        standby.ottla("mirror", "failover", "dr", "--yes")
        primary.produce("orders", [(b"first", b"diverged")])
        wait_for("compaction", lambda: primary.values("orders") == [b"diverged"])
        standby.write("orders", b"second", b"third")
        self.turn("failback", standby, primary)
        self.check_equal(standby, primary, [b"first", b"second", b"third"])
