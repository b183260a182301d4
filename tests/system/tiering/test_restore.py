"""What a restore brings back, and what it reports when it cannot."""

import contextlib
import shutil
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from support.segments import flip_bit
from support.waiting import TIMEOUT, wait_for
from tiering.mock_store import MockStore, error
from tiering.tiered import ACL, EVICTED, SECURED, TIERED, TieringTest, send

pytestmark = pytest.mark.slow


class Restore(TieringTest):
    def test_a_transaction_whose_upload_is_held_back_is_absent_everywhere(self):
        old = self.cluster()
        old.create("ledger", [1], TIERED)
        old.create("balances", [1], TIERED | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0})
        transfer, blocker = old.transactional("transfer"), old.transactional("blocker")
        with contextlib.closing(Consumer(old.client | {"group.id": "app"})) as consumer:
            for offset, name in enumerate((b"whole", b"held back"), 1):
                transfer.begin_transaction()
                send(transfer, "ledger", b"debit " + name)
                if offset == 2:
                    blocker.begin_transaction()
                    send(blocker, "ledger", b"open")
                send(transfer, "ledger", b"credit " + name)
                send(transfer, "balances", name)
                transfer.send_offsets_to_transaction([TopicPartition("ledger", 0, offset)], consumer.consumer_group_metadata(), TIMEOUT)
                transfer.commit_transaction(TIMEOUT)
                old.wait_for_column("balances", "tiered_end")
                self.wait_for_renewals(4)
        old.wait_for_problem("partition 0 of topic ledger is not uploaded")
        old.kill(*old.nodes)
        new = self.cluster()
        self.assertIn("are aborted in 2 partitions", new.ottla("tier", "restore").stderr)
        self.assertEqual(new.values("ledger"), [b"debit whole", b"credit whole"])
        self.assertEqual(new.values("balances"), [b"whole"])
        with contextlib.closing(Consumer(new.client | {"group.id": "app"})) as consumer:
            self.assertEqual(consumer.committed([TopicPartition("ledger", 0)], TIMEOUT)[0].offset, 1)
        new.ottla("tier", "restore", "--topic", "balances", "--as", "latest", "--latest")
        self.assertEqual(new.values("latest")[-1], b"held back")

    def test_a_restore_starts_no_table_and_names_those_that_the_cluster_had(self):
        old = self.cluster()
        old.create("orders", [1], TIERED | {"ottla.iceberg.mode": "key_value", "ottla.iceberg.delete": "false"})
        old.wait_for_backup("orders")
        new = self.cluster()
        self.assertIn("set ottla.iceberg.mode for orders: key_value", new.ottla("tier", "restore").stderr)
        self.assertEqual(new.rows("tables", "list"), [])
        self.assertEqual(len(old.rows("tables", "list")), 1)

    def test_schemas_settings_and_users_come_back_and_no_step_is_repeated(self):
        old = self.cluster(SECURED | {"ottla.tier.backup.users": "true"})
        old.register("orders-value", "cents")
        old.ottla("acls", "add", *ACL)
        old.ottla("configs", "alter", "--group", "queue", "--set", "share.isolation.level=read_committed")
        command = [old.binary, "users", "set-password", "alice", "--bootstrap-server", old.bootstrap]
        subprocess.run(command, input=b"a long password\n", check=True, capture_output=True)
        old.create("orders", [1], TIERED)
        old.wait_for_backup("orders")
        self.wait_for_backup_of(b"cents")
        old.kill(*old.nodes)
        new = self.cluster(SECURED)
        new.ottla("tier", "restore")
        self.assertIn("read_committed", new.ottla("configs", "describe", "--group", "queue").stdout)
        self.assertEqual(new.rows("users", "list"), [])
        new.ottla("schemas", "adopt")
        new.register("people-value", "age")
        new.ottla("acls", "remove", *ACL)
        new.ottla("tier", "restore", "--with-users")
        self.assertEqual(new.rows("acls", "list"), [])
        self.assertIn("alice", new.ottla("users", "list").stdout)
        self.assertIn("cents", new.schema(1))
        self.assertIn("age", new.schema(2))
        new.ottla("topics", "delete", "--purge", "orders")
        self.assertIn("deleted after an earlier restore", new.fails("tier", "restore"))

    def test_verify_counts_a_missing_object_as_a_loss(self):
        cluster = self.cluster()
        cluster.create("orders", [1], TIERED)
        cluster.write("orders", b"order")
        cluster.ottla("tier", "upload")
        self.assertIn("would lose no record", cluster.ottla("tier", "verify").stderr)
        for segment in self.objects("segment"):
            segment.unlink()
        for flags in ([], ["--quick"]):
            report = cluster.fails("tier", "verify", *flags)
            self.assertIn("would lose:\n  whatever is missing", report)
            self.assertNotIn("tier upload", report)

    def test_upload_fails_if_an_earlier_segment_is_gone(self):
        cluster = self.cluster()
        for topic in ("orders", "intact"):
            cluster.create(topic, [1], EVICTED)
        cluster.write("orders", b"order", until="local_start")
        for segment in self.objects("segment"):
            segment.unlink()
        cluster.write("intact", b"record")
        for topics in ([], ["orders"]):
            report = cluster.fails("tier", "upload", *topics)
            self.assertIn("the backup is incomplete: topic orders: partition 0", report)
            self.assertNotIn("The backup has", report)
        cluster.ottla("tier", "upload", "intact")

    def test_upload_succeeds_for_transactions_that_no_cut_covers(self):
        cluster = self.cluster()
        cluster.create("orders", [1], TIERED | {"remote.copy.lag.ms": 3_600_000, "remote.copy.lag.bytes": 1 << 30})
        producer = cluster.transactional("writer")
        producer.begin_transaction()
        producer.produce("orders", b"order", partition=0)
        producer.commit_transaction(TIMEOUT)
        self.assertIn("The backup has", cluster.ottla("tier", "upload").stdout)

    def test_commands_name_what_they_could_not_see_or_change(self):
        old = self.cluster(brokers=2)
        old.create("orders", [2], TIERED)
        old.ottla("tier", "upload")
        self.assertIn("nothing was changed", old.ottla("tier", "adopt", "--all").stderr)
        old.stop(2)
        old.wait_for_state("orders", leader=-1)
        self.assertIn("orders-0: unknown, because the partition has no leader", old.fails("tier", "replace-store"))
        old.kill(*old.nodes)
        for backup in self.objects("backup"):
            backup.write_bytes(b"damaged")
        self.assertIn("the list is not complete: backup", self.cluster().fails("tier", "backups", "--topics"))

    def test_verify_and_restore_name_what_is_lost_and_the_rest_is_restored(self):
        old = self.cluster()
        for topic in ("intact", "damaged", "unlisted", "vanished"):
            old.create(topic, [1], TIERED)
            old.write(topic, topic.encode())
        self.wait_for_renewals(4)
        self.assertEqual({row["result"] for row in old.rows("tier", "verify")}, {"intact"})
        old.kill(*old.nodes)
        for segment in self.objects("segment"):
            data = segment.read_bytes()
            if b"damaged" in data:
                flip_bit(segment, 70)
            elif b"intact" not in data:
                for path in list(segment.parent.glob("*.manifest" if b"unlisted" in data else "*")):
                    path.unlink()
        new = self.cluster()
        self.assertIn("checksum", new.fails("tier", "verify"))
        self.assertEqual([row["topic"] for row in new.rows("tier", "verify") if row["result"] == "intact"], ["intact"])
        report = new.fails("tier", "restore")
        for topic in ("unlisted", "vanished"):
            self.assertIn(f"topic {topic} is incomplete", report)
        self.assertEqual(new.values("intact"), [b"intact"])
        new.write("unlisted", b"later")
        self.assertEqual(new.values("unlisted"), [b"unlisted", b"later"])

    def test_a_partition_that_is_newer_than_the_backup_is_named(self):
        old = self.cluster()
        old.create("orders", [1], TIERED)
        old.write("orders", b"record")
        old.wait_for_backup("orders")
        old.kill(*old.nodes)
        first = self.objects("segment")[0].parent
        shutil.copytree(first, first.with_name("1"))
        self.assertIn("a partition that the backup does not name", self.cluster().fails("tier", "restore"))

    def test_the_loss_of_the_newest_schemas_is_named(self):
        old = self.cluster()
        old.create("orders", [1], TIERED)
        for field in ("cents", "euros"):
            old.register(f"{field}-value", field)
            self.wait_for_backup_of(field.encode())
        self.wait_for_renewals(3)
        old.kill(*old.nodes)
        max(self.store.glob("*/backup/schemas/*/*.backup")).unlink()
        max(self.store.glob("*/backup/cluster/*.backup")).unlink()
        new = self.cluster()
        for command in ("verify", "restore"):
            self.assertIn("the newest backup of the schemas", new.fails("tier", command))

    def test_a_restore_fails_until_the_new_cluster_has_its_own_backup(self):
        store = self.enterContext(MockStore())
        old = self.cluster(store.settings())
        old.create("orders", [1], TIERED)
        old.wait_for_backup("orders")
        old.kill(*old.nodes)
        new = self.cluster(store.settings())
        store.intercept = lambda request: request.command == "PUT" and "/cuts/" in request.key and error(403, "AccessDenied")
        self.assertIn("no backup of its own", new.fails("tier", "restore"))
        store.intercept = lambda _: None
        new.ottla("tier", "restore")

    def test_neither_a_drill_nor_a_replaced_cluster_passes_for_the_newest_backup(self):
        production = self.cluster()
        production.create("orders", [1], TIERED)
        production.write("orders", b"first")
        production.wait_for_backup("orders")
        drill = self.cluster()
        drill.ottla("tier", "restore")
        # Both logs get the same length.
        drill.write("orders", b"test")
        production.write("orders", b"second")
        production.kill(*production.nodes)
        self.assertIn("--ignore-newer-uploads", drill.fails("tier", "adopt", "--all", "--yes"))
        drill.kill(*drill.nodes)

        new = self.cluster()
        original, rehearsal = new.rows("tier", "backups")
        self.assertEqual([original["drill"], rehearsal["drill"], rehearsal["restored_from"]], [False, True, original["backup"]])
        self.assertIn("partition 0 ends at offset 2", new.fails("tier", "restore", "--from", rehearsal["backup"]))
        self.assertEqual(new.rows("topics", "list"), [])
        new.ottla("tier", "restore", "--from", rehearsal["backup"], "--ignore-newer-uploads", "--dry-run")
        new.ottla("tier", "restore", "--from", original["backup"])
        new.write("orders", b"third")
        new.kill(*new.nodes)

        last = self.cluster()
        self.assertIn("has uploaded more records", last.fails("tier", "restore", "--from", original["backup"]))
        last.ottla("tier", "restore", "--from", last.rows("tier", "backups")[0]["backup"])
        last.ottla("tier", "adopt", "--all", "--yes")
        self.assertEqual(last.values("orders"), [b"first", b"second", b"third"])

    def test_a_restore_that_only_compacts_has_no_newer_uploads_and_a_sibling_that_writes_has(self):
        old = self.cluster()
        old.create("prices", [1], TIERED)
        for _ in range(2):
            old.write("prices", b"same key")
        old.wait_for_backup("prices")
        source = old.rows("tier", "backups")[0]["backup"]
        old.kill(*old.nodes)
        drill, new = self.cluster(), self.cluster()
        drill.ottla("tier", "restore", "--from", source)
        drill.ottla("configs", "alter", "--topic", "prices", "--set", "cleanup.policy=compact", "--set", "min.cleanable.dirty.ratio=0")
        wait_for("the compaction", lambda: drill.values("prices") == [b"same key"])
        new.ottla("tier", "restore", "--from", source)
        new.write("prices", b"later")
        new.kill(*new.nodes)
        self.assertIn("has uploaded more records", drill.fails("tier", "adopt", "--all", "--yes"))

    def test_the_late_upload_of_a_replaced_cluster_does_not_pass_over_its_successor(self):
        old = self.cluster()
        old.create("orders", [1], TIERED)
        old.write("orders", b"uploaded")
        old.wait_for_backup("orders")
        source = old.rows("tier", "backups")[0]["backup"]
        old.ottla("configs", "alter", "--cluster", "--set", "ottla.tier.upload.interval.ms=600000")
        old.write("orders", b"tail", until=None)
        old.kill(*old.nodes)
        successor = self.cluster()
        successor.ottla("tier", "restore")
        successor.write("orders", b"newer")
        successor.wait_for_backup("orders", count=2)
        successor.kill(*successor.nodes)
        old.resume()
        old.ottla("configs", "alter", "--cluster", "--set", "ottla.tier.upload.interval.ms=300")
        old.wait_for_column("orders", "tiered_end")
        old.kill(*old.nodes)
        self.assertIn("has uploaded more records", self.cluster().fails("tier", "restore", "--from", source))

    def test_a_dry_run_fails_where_the_restore_would(self):
        old = self.cluster(SECURED)
        old.create("orders", [1], TIERED)
        old.ottla("acls", "add", *ACL)
        self.wait_for_backup_of(b"User:leaver")
        new, dry_run = self.cluster(), ("tier", "restore", "--dry-run")
        self.assertIn("no authorizer", new.fails(*dry_run))
        self.assertIn("orders is not restored", new.fails(*dry_run, "--skip-access-rules", "--replication-factor", 2))
        new.ottla(*dry_run, "--skip-access-rules")
        self.assertEqual(new.rows("topics", "list"), [])

    def test_one_topic_gets_new_readers_only_if_the_operator_accepts_them(self):
        settings = SECURED | {"ottla.tier.delete.delay.ms": 3_600_000}
        old = self.cluster(settings)
        old.create("orders", [1], TIERED)
        old.create("unlisted", [1], TIERED)
        old.write("orders", b"secret")
        old.register("orders-value", "cents")
        old.ottla("acls", "add", *ACL)
        old.wait_for_backup("orders")
        self.wait_for_backup_of(b"User:leaver")
        self.wait_for_backup_of(b"cents")
        restore = ("tier", "restore", "--from", old.rows("tier", "backups")[0]["backup"], "--topic", "orders")

        unsecured = self.cluster()
        self.assertIn("no authorizer", unsecured.fails(*restore))
        self.assertEqual(unsecured.rows("topics", "list"), [])
        self.assertIn("no authorizer", unsecured.fails(*restore[:-1], "_schemas"))
        self.assertEqual(unsecured.rows("schemas", "list"), [])
        unsecured.kill(*unsecured.nodes)

        lenient = self.cluster(SECURED | {"allow.everyone.if.no.acl.found": "true"})
        self.assertIn("User:* from *", lenient.fails(*restore[:-1], "unlisted"))
        lenient.kill(*lenient.nodes)

        new = self.cluster(SECURED)
        new.ottla("acls", "add", *ACL)
        new.ottla("acls", "add", "--principal", "User:eve", "--operation", "read", "--topic", "scratch")
        for dry_run in ((), ("--dry-run",)):
            self.assertIn("User:eve from *", new.fails(*restore, "--as", "scratch", *dry_run))
        new.ottla(*restore)
        new.ottla(*restore, "--as", "scratch", "--accept-new-readers")
        self.assertEqual(new.values("scratch"), [b"secret"])

        old.ottla("topics", "delete", "orders", "--purge")
        old.wait_for_backup("orders", deleted=True)
        self.assertIn("at its deletion are unknown", old.fails(*restore))
        old.ottla(*restore, "--accept-new-readers")
        self.assertEqual(old.values("orders"), [b"secret"])

    def test_an_adoption_writes_once_for_all_topics_and_waits_for_a_rate_limit(self):
        store, topics, writes = self.enterContext(MockStore()), ["a", "b", "c"], []
        old = self.cluster(store.settings())
        for topic in topics:
            old.create(topic, [1], TIERED)
        old.wait_for_backup("c")
        old.kill(*old.nodes)
        new = self.cluster(store.settings())
        new.ottla("tier", "restore")

        def limit(request):
            if request.command == "PUT" and request.key.endswith("clock/now"):
                writes.append(request.key)
                return len(writes) <= 4 and error(429, "TooManyRequests")
            return None

        store.intercept = limit
        self.assertEqual(new.ottla("tier", "adopt", "--all", "--yes").stdout.count("owns its objects"), len(topics))
        self.assertEqual(len(writes), 5)

    def test_a_restore_asks_which_of_two_deleted_topics_is_meant(self):
        cluster = self.cluster({"ottla.tier.delete.delay.ms": 3_600_000})
        for count in (1, 2):
            cluster.create("orders", [1], TIERED)
            if count == 1:
                cluster.write("orders", b"wanted")
            cluster.wait_for_backup("orders")
            cluster.ottla("topics", "delete", "--purge", "orders")
            cluster.wait_for_backup("orders", deleted=True, count=count)
        self.assertIn("--id", cluster.fails("tier", "restore", "--topic", "orders"))
        (wanted,) = (row["id"] for row in cluster.rows("tier", "verify", "--quick") if row["remote"])
        cluster.ottla("tier", "restore", "--topic", "orders", "--id", wanted)
        self.assertEqual(cluster.values("orders"), [b"wanted"])

    def test_the_bucket_of_an_earlier_release_is_restored_and_adopted(self):
        """That release wrote two records around two transactions, a group's offset, and a schema that it did not back up."""
        subprocess.run(["tar", "-xzf", Path(__file__).with_name("bucket-665a7520.tar.gz"), "-C", self.folder], check=True)
        cluster = self.cluster()
        report = cluster.fails("tier", "restore")
        self.assertIn("lacks the schemas", report)
        self.assertIn("restored the offsets of 1 groups", report)
        self.assertEqual(cluster.values("orders"), [b"plain", b"committed", b"last"])
        cluster.ottla("tier", "adopt", "--all", "--yes")
