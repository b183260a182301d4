"""A store that loses objects, is lost, denies one broker or one object, or demands other requests."""

import shutil
import tempfile

import pytest
from confluent_kafka import Producer

from support.segments import flip_bit
from support.waiting import TIMEOUT, wait_for
from tiering.mock_store import MockStore, error
from tiering.tiered import EVICTED, TIERED, TieringTest, send

pytestmark = pytest.mark.slow


class LostObjects(TieringTest):
    def test_missing_and_damaged_objects_are_uploaded_again_before_the_eviction(self):
        cluster, values = self.cluster(), [b"missing", b"damaged", b"intact"]
        cluster.create("orders", [1], TIERED)
        for value in values:
            cluster.write("orders", value)
        missing, damaged, _ = self.objects("segment")
        missing.unlink()
        flip_bit(damaged, 70)
        self.objects("manifest")[-1].unlink()
        cluster.alter("orders", "local.retention.ms=1")
        cluster.wait_for_column("orders", "local_start")
        self.assertEqual(cluster.values("orders"), values)
        cluster.ottla("tier", "verify")

    def test_a_sweep_finds_damage_without_an_eviction(self):
        cluster = self.cluster({"ottla.tier.delete.delay.ms": 100})
        cluster.create("orders", [1], TIERED)
        cluster.write("orders", b"record")
        (damaged,) = self.objects("segment")
        flip_bit(damaged, 70)
        wait_for("the replacement", lambda: not damaged.exists())
        cluster.ottla("tier", "verify")

    def test_a_new_replica_copies_the_records_whose_object_is_missing_or_damaged(self):
        cluster = self.cluster({"ottla.tier.delete.delay.ms": 3_600_000}, brokers=2)
        for topic in ("whole", "partial"):
            cluster.create(topic, [1], TIERED if topic == "whole" else EVICTED)
            cluster.write(topic, b"old", until="tiered_end" if topic == "whole" else "local_start")
            cluster.alter(topic, "local.retention.ms=-2")
            intact = set(self.objects("segment"))
            cluster.write(topic, b"last copy")
            (lost,) = set(self.objects("segment")) - intact
            if topic == "whole":
                flip_bit(lost, 70)
            else:
                lost.unlink()
            cluster.ottla("partitions", "reassign", "--topic", topic, "--partition", 0, "--to", 2)
            cluster.wait_for_state(topic, leader=2, isr=[2])
            self.assertIn(b"last copy", cluster.stored_bytes(2, topic))
            self.assertEqual(cluster.values(topic), [b"old", b"last copy"])

    def test_a_new_replica_copies_the_local_records_during_an_outage(self):
        cluster = self.cluster(brokers=2)
        cluster.create("orders", [1], TIERED)
        cluster.write("orders", b"last copy")
        # A file in the folder's place fails every request. A broker may create the folder again first.
        while not self.store.is_file():
            self.store.rename(tempfile.mkdtemp(dir=self.folder))
            self.store.touch()
        cluster.ottla("partitions", "reassign", "--topic", "orders", "--partition", 0, "--to", 2)
        cluster.wait_for_state("orders", leader=2, isr=[2])
        self.assertIn(b"last copy", cluster.stored_bytes(2, "orders"))

    def test_a_broker_starts_without_its_folder_and_uses_it_once_it_is_back(self):
        cluster = self.cluster()
        cluster.create("orders", [1], TIERED)
        cluster.write("orders", b"before")
        cluster.kill(*cluster.nodes)
        self.store.rename(self.folder / "away")
        self.store.touch()
        cluster.resume()
        cluster.wait_for_problem("cannot create the folder")
        cluster.write("orders", b"meanwhile", until=None)
        link = self.folder / "link"
        link.symlink_to(self.folder / "away")
        link.replace(self.store)
        cluster.wait_for_column("orders", "tiered_end")

    def test_a_producer_without_retries_loses_nothing_to_a_start_during_an_outage(self):
        cluster = self.cluster()
        cluster.create("orders", [1], TIERED)
        cluster.write("orders", b"before")
        client = cluster.client
        cluster.kill(*cluster.nodes)
        self.store.rename(self.folder / "away")
        self.store.touch()
        producer = Producer(client | {"acks": 0, "retries": 0, "reconnect.backoff.max.ms": 100})
        producer.produce("orders", b"buffered")
        cluster.resume()
        producer.flush(TIMEOUT)
        wait_for("the record", lambda: cluster.values("orders") == [b"before", b"buffered"])

    def test_damaged_backups_of_an_idle_cluster_are_written_again(self):
        cluster = self.cluster({"ottla.tier.delete.delay.ms": 100})
        cluster.create("orders", [1], TIERED)
        cluster.register("orders-value", "cents")
        cluster.ottla("groups", "reset-offsets", "billing", "--topic", "orders", "--to-offset", 0, "--execute")
        for text in (b"cents", b"billing"):
            self.wait_for_backup_of(text)
        self.wait_for_renewals(3)
        for path in self.objects("backup"):
            path.write_bytes(b"damaged")
        wait_for("an intact backup", lambda: cluster.ottla("tier", "verify", check=False).returncode == 0)

    def test_a_lost_store_causes_no_eviction_and_its_replacement_gets_the_local_records(self):
        cluster = self.cluster()
        cluster.create("orders", [1], EVICTED)
        cluster.write("orders", b"only remote", until="local_start")
        cluster.alter("orders", "local.retention.ms=-2")
        cluster.write("orders", b"also local")
        self.store.rename(self.folder / "lost")
        shutil.rmtree(self.folder / "lost")
        cluster.alter("orders", "local.retention.ms=1")
        cluster.wait_for_problem("replace-store")
        wait_for("the refused eviction", lambda: cluster.rows("tier", "status", "orders")[0]["problem"])
        self.assertIn("--yes", cluster.fails("tier", "replace-store"))
        for _ in range(2):
            cluster.ottla("tier", "replace-store", "--yes")
        cluster.write("orders", b"new", until="local_start")
        cluster.wait_for_backup("orders")
        cluster.kill(*cluster.nodes)
        restored = self.cluster()
        restored.ottla("tier", "restore")
        self.assertEqual(restored.values("orders"), [b"also local", b"new"])


class LastCopyOnFollower(TieringTest):
    def setUp(self):
        """Broker 2 is the preferred leader, and has skipped the records that broker 1 has."""
        super().setUp()
        self.site = cluster = self.cluster({"ottla.tier.delete.delay.ms": 3_600_000, "auto.leader.rebalance.enable": "false"}, brokers=2)
        cluster.create("orders", [1], TIERED)
        producer = cluster.transactional("app")
        for value, end in ((b"aborted", producer.abort_transaction), (b"committed", producer.commit_transaction)):
            producer.begin_transaction()
            send(producer, "orders", value)
            end(TIMEOUT)
        wait_for("the last marker", lambda: cluster.list_offset("orders", -1) == 4)
        cluster.wait_for_column("orders", "tiered_end")
        cluster.ottla("partitions", "reassign", "--topic", "orders", "--partition", 0, "--to", "2,1")
        cluster.wait_for_state("orders", leader=1, isr=[1, 2])
        self.assertEqual(cluster.stored_bytes(2, "orders"), b"")

    def check_repaired(self):
        self.site.alter("orders", "local.retention.ms=1")
        self.site.write("orders", b"later", until="local_start")
        wait_for("the follower's eviction", lambda: not self.site.stored_bytes(1, "orders"))
        self.assertEqual(self.site.values("orders"), [b"committed", b"later"])

    def test_a_damaged_object_is_uploaded_again_from_the_follower(self):
        for segment in self.objects("segment"):
            flip_bit(segment, 70)
        self.site.elect_preferred("orders")
        self.check_repaired()

    def test_a_follower_that_returns_behind_the_leaders_start_is_used_before_it_skips(self):
        self.site.kill(1)
        for segment in self.objects("segment"):
            flip_bit(segment, 70)
        self.site.alter("orders", "local.retention.ms=1")
        self.site.write("orders", b"later", until="local_start")
        self.site.resume()
        self.site.wait_for_state("orders", isr=[1, 2])
        self.assertEqual(self.site.values("orders"), [b"committed", b"later"])

    def has_stray(self):
        return any(self.site.root.glob("*/orders*stray*"))

    def test_a_removed_replica_stays_until_its_objects_are_intact(self):
        self.site.create("plain", [1, 2], {})
        self.site.write("plain", b"record", until=None)
        segment = self.objects("segment")[0]
        flip_bit(segment, 70)
        for topic in ("orders", "plain"):
            self.site.ottla("partitions", "reassign", "--topic", topic, "--partition", 0, "--to", 2)
        wait_for("the other removal", lambda: not any(self.site.home(1).glob("plain*")))
        self.assertTrue(self.has_stray())
        flip_bit(segment, 70)
        wait_for("the removal", lambda: not self.has_stray())

    def test_a_removed_replica_stays_if_its_records_were_lost_with_the_store(self):
        flip_bit(self.objects("segment")[0], 70)
        self.site.ottla("partitions", "reassign", "--topic", "orders", "--partition", 0, "--to", 2)
        wait_for("the stray", self.has_stray)
        self.store.rename(self.folder / "lost")
        self.site.ottla("tier", "replace-store", "--yes")
        wait_for("the new log start", lambda: self.site.list_offset("orders", -2) == 4)
        # Each removal of another stray shows that the broker has considered this one, before and after the next upload.
        for topic in ("before", "after"):
            self.site.create(topic, [1, 2], TIERED)
            self.site.write(topic, b"record")
            self.site.ottla("partitions", "reassign", "--topic", topic, "--partition", 0, "--to", 2)
            wait_for("the other removal", lambda topic=topic: not any(self.site.home(1).glob(f"{topic}*")))
            self.site.write("orders", b"later")
            self.assertTrue(self.has_stray())

    def test_an_outdated_follower_keeps_a_stray_until_the_store_can_be_read(self):
        self.site.kill(1)
        self.site.alter("orders", "local.retention.ms=1")
        self.site.write("orders", b"later", until="local_start")
        # A link to itself fails every request without looking like a missing object.
        directory = self.objects("segment")[0].parent
        directory.rename(self.folder / "unreachable")
        directory.symlink_to(directory)
        self.site.resume()
        self.site.wait_for_state("orders", isr=[1, 2])
        self.assertTrue(self.has_stray())
        # The removal of another stray shows that the broker has considered this one.
        self.site.create("plain", [1, 2], {})
        self.site.write("plain", b"record", until=None)
        self.site.ottla("partitions", "reassign", "--topic", "plain", "--partition", 0, "--to", 2)
        wait_for("the other removal", lambda: not any(self.site.home(1).glob("plain*")))
        self.assertTrue(self.has_stray())
        directory.unlink()
        (self.folder / "unreachable").rename(directory)
        wait_for("the removal", lambda: not self.has_stray())

    def test_a_replaced_store_gets_the_records_of_the_follower(self):
        self.store.rename(self.folder / "lost")
        self.site.elect_preferred("orders")
        self.site.ottla("tier", "replace-store", "--yes")
        self.check_repaired()


class Denials(TieringTest):
    def setUp(self):
        super().setUp()
        self.mock = self.enterContext(MockStore())

    def test_a_broker_without_access_holds_back_neither_the_backup_nor_its_rack(self):
        selector = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector", "broker.rack": "far"}
        cluster = self.cluster(self.mock.settings() | selector, brokers=2)
        cluster.stop(1)
        cluster.settings |= self.mock.settings("revoked") | {"broker.rack": "near"}
        self.mock.intercept = lambda request: "revoked" in request.headers["Authorization"] and error(403, "InvalidAccessKeyId")
        cluster.resume()
        cluster.create("orders", [2, 1], EVICTED)
        cluster.write("orders", b"remote", until="local_start")
        self.assertEqual(cluster.values("orders", client={"client.rack": "near"}), [b"remote"])
        wait_for("the backup", lambda: any(b"orders" in data for data, _ in self.mock.objects.copy().values()))

    def test_an_unreadable_object_stops_only_its_own_compaction(self):
        cluster, compacted = self.cluster(self.mock.settings()), TIERED | {"cleanup.policy": "compact", "max.compaction.lag.ms": 500}
        cluster.create("archived", [1], compacted)
        cluster.write("archived", b"old", until="local_start")
        archived = self.mock.segments()
        self.mock.intercept = lambda request: request.key in archived and error(403, "InvalidObjectState")
        cluster.write("archived", b"new")
        wait_for("the failure", lambda: cluster.rows("tier", "status", "archived")[0]["problem"])
        cluster.create("healthy", [1], compacted)
        cluster.produce("healthy", [(b"key", b"erased"), (b"key", b"kept")])
        wait_for("compaction", lambda: cluster.values("healthy") == [b"kept"])

    def test_a_tiered_registry_works_without_the_store_and_stays_tiered(self):
        cluster = self.cluster(self.mock.settings())
        cluster.register("orders-value", "cents")
        cluster.alter("_schemas", "remote.storage.enable=true", "local.retention.ms=1")
        cluster.wait_for_column("_schemas", "tiered_end")
        cluster.create("orders", [1], EVICTED)
        cluster.write("orders", b"evicted", until="local_start")
        off = ("--set=remote.storage.enable=false", "--set=remote.log.delete.on.disable=true")
        self.assertIn("cannot be turned off", cluster.fails("configs", "alter", "--topic", "_schemas", *off))
        self.mock.intercept = lambda _: error(503, "SlowDown")
        cluster.stop(1)
        cluster.resume()
        self.assertIn("cents", cluster.schema(1))

    def test_a_bucket_may_demand_checksums_and_a_kms_key_and_lack_bulk_deletion(self):
        def demand(request):
            if request.command == "PUT" and "x-amz-checksum-sha256" not in request.headers:
                return 400, "Object Lock requires Content-MD5"
            if request.command == "PUT" and request.headers["x-amz-server-side-encryption-aws-kms-key-id"] != "alias/ottla":
                return error(403, "AccessDenied")
            return request.command == "POST" and error(501, "NotImplemented")

        self.mock.intercept = demand
        cluster = self.cluster(self.mock.settings() | {"ottla.tier.kms.key.id": "alias/ottla"})
        cluster.create("orders", [1], TIERED)
        cluster.write("orders", b"record")
        cluster.ottla("topics", "delete", "--purge", "orders")
        wait_for("the purge", lambda: not self.mock.segments())
