"""Clones, rehearsals, returning clusters and recovered quorums share a store with the cluster that needs its objects."""

import itertools
import json
import shutil

import pytest
from confluent_kafka import KafkaError, Producer
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
)

from support.waiting import TIMEOUT, wait_for
from tiering.mock_store import MockStore, error
from tiering.tiered import ACL, EVICTED, SECURED, TIERED, TieringTest

STRICT = {"ottla.tier.ownership.strict": "true"}


class OwnershipTest(TieringTest):
    def production(self, settings=None):
        cluster = self.cluster(settings)
        cluster.create("orders", [1], EVICTED)
        cluster.write("orders", b"first", until="local_start")
        cluster.wait_for_backup("orders")
        return cluster


class Clones(OwnershipTest):
    def stopped_with_clone(self, settings=None):
        production = self.production(settings)
        production.commit("billing", "orders", 0)
        production.register("orders-value", "cents")
        self.wait_for_renewals(2)
        for node in production.nodes:
            production.stop(node)
        return production, self.clone(production)

    def test_a_clone_deletes_nothing(self):
        production, staging = self.stopped_with_clone()
        production.resume()
        production.write("orders", b"second", until="local_start")
        self.wait_for_renewals(2)
        staging.resume()
        staging.ottla("topics", "delete", "--purge", "orders")
        staging.wait_for_problem("another copy of this cluster owns the store")
        self.assertIn("is running", staging.fails("tier", "claim", "--yes"))
        production.wait_for_problem("a clone of this cluster")
        self.assertIn("is running", production.fails("tier", "claim", "--yes"))
        self.assertIn("Deletions in the object store have stopped", production.ottla("doctor", "--interval", 1, check=False).stdout)
        self.wait_for_renewals(3)
        self.assertEqual(production.values("orders"), [b"first", b"second"])

    @pytest.mark.slow
    def test_a_clone_that_starts_first_deletes_nothing_and_the_original_claims_its_store_back(self):
        production, staging = self.stopped_with_clone()
        backups = set(self.objects("backup"))
        staging.resume()
        staging.write("orders", b"staging")
        staging.ottla("topics", "delete", "--purge", "orders")
        self.wait_for_renewals(6)
        staging.wait_for_problem("may be a clone")
        self.assertLessEqual(backups, set(self.objects("backup")))
        staging.kill(*staging.nodes)
        production.resume()
        production.wait_for_problem("`ottla tier claim --discard-uploads` to keep this cluster's records")
        self.assertIn("orders-0: the other copy's uploads at offsets 1 to 1", production.fails("tier", "claim", "--discard-uploads"))
        production.ottla("tier", "claim", "--discard-uploads", "--yes")
        production.wait_for_store()
        production.write("orders", b"second", until="local_start")
        self.assertEqual(production.values("orders"), [b"first", b"second"])

    @pytest.mark.slow
    def test_a_clone_with_the_addresses_of_its_stopped_original_deletes_nothing(self):
        production, staging = self.stopped_with_clone(STRICT)
        staging._client_ports, staging._internal_ports = production._client_ports, production._internal_ports
        segments = self.objects("segment")
        staging.resume()
        staging.ottla("topics", "delete", "--purge", "orders")
        self.wait_for_renewals(6)
        staging.wait_for_problem("copied disks")
        self.assertEqual(self.objects("segment"), segments)

    @pytest.mark.slow
    def test_a_claim_takes_no_settings_from_a_backup_that_the_clone_left_unchanged(self):
        production = self.production()
        self.wait_for_renewals(5)
        production.kill(*production.nodes)
        staging = self.clone(production)
        staging.resume()
        self.wait_for_renewals(3)
        staging.kill(*staging.nodes)
        production.resume()
        production.wait_for_problem("another copy")
        production.alter("orders", "retention.ms=7200000")
        production.ottla("tier", "claim", "--yes")
        self.assertIn("7200000", production.ottla("configs", "describe", "--topic", "orders").stdout)

    def rebooted(self, settings=None):
        cluster = self.production({"ottla.tier.delete.delay.ms": 100} | (settings or {}))
        self.wait_for_renewals(2)
        cluster.stop(1)
        boot_id, rebooted = self.folder / "boot_id", self.folder / "rebooted"
        boot_id.write_text("another boot\n")
        command = f'mount --bind {boot_id} /proc/sys/kernel/random/boot_id && exec {cluster.binary} "$@"'
        rebooted.write_text(f"#!/bin/sh\nexec unshare --map-root-user --mount sh -c '{command}' sh \"$@\"\n")
        rebooted.chmod(0o755)
        cluster.binary = rebooted
        cluster.resume()
        return cluster

    @pytest.mark.slow
    def test_only_the_objects_from_before_a_reboot_of_all_brokers_are_kept_for_a_while(self):
        cluster = self.rebooted()
        before = set(self.objects("segment"))
        self.assertEqual(cluster.ottla("topics", "delete", "--purge", "orders").stderr, "")
        cluster.create("later", [1], EVICTED)
        cluster.write("later", b"record")
        later = set(self.objects("segment")) - before
        self.assertTrue(before and later)
        cluster.ottla("topics", "delete", "--purge", "later")
        wait_for("the purge of the later topic", lambda: not any(path.exists() for path in later))
        self.assertEqual(set(self.objects("segment")), before)
        wait_for("a healthy cluster", lambda: cluster.is_healthy("--interval=1"))
        cluster.ottla("configs", "alter", "--cluster", "--set", "ottla.tier.reboot.delete.delay.ms=1000")
        wait_for("the purge", lambda: not self.objects("segment"))

    @pytest.mark.slow
    def test_a_claim_ends_the_wait_after_a_reboot(self):
        cluster = self.rebooted()
        cluster.ottla("topics", "delete", "--purge", "orders")
        self.wait_for_renewals(3)
        self.assertTrue(self.objects("segment"))
        cluster.ottla("tier", "claim", "--yes")
        wait_for("the purge", lambda: not self.objects("segment"))

    @pytest.mark.slow
    def test_manifests_do_not_list_all_earlier_ones_until_the_claim(self):
        cluster = self.rebooted(STRICT)
        cluster.wait_for_problem("were rebooted")

        def next_manifest():
            cluster.write("orders", b"more")
            return max(self.objects("manifest"), key=lambda path: path.stat().st_mtime_ns)

        first = next_manifest()
        self.assertIn(first.name.encode(), next_manifest().read_bytes())
        wait_for("a manifest without the first", lambda: first.name.encode() not in next_manifest().read_bytes())
        self.assertTrue(first.exists())
        wait_for("the count", lambda: cluster.rows("tier", "status")[0]["awaiting_claim"] >= first.stat().st_size)
        cluster.ottla("tier", "claim", "--yes")
        wait_for("the sweep", lambda: not first.exists())
        self.assertEqual(len(cluster.read("orders")), cluster.list_offset("orders", -1))

    @pytest.mark.slow
    def test_strict_deletions_wait_for_a_claim_after_all_brokers_were_rebooted(self):
        cluster = self.rebooted(STRICT)
        cluster.wait_for_problem("were rebooted")
        wait_for("the log line", lambda: "ottla tier claim" in cluster.log(1))
        wait_for("the metric", lambda: "ottla_tier_ownership_in_doubt 1" in cluster.http_get(1, "/metrics"))
        cluster.write("orders", b"second", until="local_start")
        self.assertIn("stay in the object store", cluster.ottla("topics", "delete", "--purge", "orders").stderr)
        self.wait_for_renewals(7)
        kept = sum(path.stat().st_size for path in self.objects("segment"))
        self.assertGreater(kept, 0)
        self.assertGreater(cluster.rows("tier", "brokers")[0]["awaiting_claim"], kept)
        self.assertNotRegex(cluster.fails("tier", "claim"), "loss|lost")
        cluster.ottla("tier", "claim", "--yes")
        wait_for("the purge", lambda: not self.objects("segment"), timeout=30)

    @pytest.mark.slow
    def test_discarded_uploads_are_not_restored_although_the_original_stays_idle(self):
        production, staging = self.stopped_with_clone()
        staging.resume()
        staging.write("orders", b"staging")
        staging.register("people-value", "age")
        staging.commit("billing", "orders", 1)
        self.wait_for_renewals(2)
        staging.kill(*staging.nodes)
        production.resume()
        production.wait_for_problem("ottla tier claim")
        production.ottla("tier", "claim", "--discard-uploads", "--yes")
        self.wait_for_renewals(4)
        self.assertEqual(production.committed("billing", "orders"), 0)
        self.assertIsNone(production.http_get(1, "/schemas/ids/2"))
        production.kill(*production.nodes)
        restored = self.cluster()
        restored.ottla("tier", "restore")
        self.assertEqual(restored.values("orders"), [b"first"])

    @pytest.mark.slow
    def test_brokers_that_run_in_turns_are_not_taken_for_a_clone(self):
        cluster = self.cluster(brokers=2)
        cluster.create("orders", [1], EVICTED)
        cluster.stop(1)
        self.wait_for_renewals(2)
        cluster.stop(2)
        cluster.start(1)
        self.wait_for_renewals(2)
        self.assertNotIn("clone", str(cluster.rows("tier", "brokers")))

    @pytest.mark.slow
    def test_changes_before_a_claim_reuse_no_schema_id_and_are_not_undone(self):
        production, snapshot = self.stopped_with_clone()
        production.resume()
        production.write("orders", b"second")
        for group in ("billing", "shipping"):
            production.commit(group, "orders", 2)
        production.register("people-value", "age")
        self.wait_for_backup_of(b"shipping")
        self.wait_for_renewals(2)
        production.kill(*production.nodes)
        snapshot.resume()
        snapshot.wait_for_problem("another copy")
        snapshot.register("people-value", "height")
        snapshot.commit("billing", "orders", 1)
        snapshot.stop(1)
        snapshot.resume()
        snapshot.wait_for_problem("another copy")
        snapshot.ottla("tier", "claim", "--yes")
        wait_for("the lost offset", lambda: snapshot.committed("shipping", "orders") == 2)
        self.assertEqual(snapshot.committed("billing", "orders"), 1)
        self.assertIn("age", snapshot.schema(2))
        self.assertIn("height", snapshot.http_get(1, "/subjects/people-value/versions/1"))

    @pytest.mark.slow
    def test_a_lost_schema_keeps_its_reference_although_the_version_was_reused(self):
        production, snapshot = self.stopped_with_clone()
        production.resume()
        production.register("person", "age")
        registry = self.enterContext(SchemaRegistryClient({"url": f"http://{production.address(1)}"}))
        team = Schema('{"type":"array","items":"R"}', "AVRO", [SchemaReference("R", "person", 1)])
        team_id = registry.register_schema("team", team)
        self.wait_for_backup_of(b"team")
        self.wait_for_renewals(2)
        production.kill(*production.nodes)
        snapshot.resume()
        snapshot.wait_for_problem("another copy")
        snapshot.register("person", "height")
        snapshot.ottla("tier", "claim", "--yes")
        (reference,) = json.loads(snapshot.schema(team_id))["references"]
        self.assertIn("age", snapshot.http_get(1, "/subjects/{subject}/versions/{version}".format(**reference)))
        self.assertIn("height", snapshot.http_get(1, "/subjects/person/versions/latest"))
        self.wait_for_backup_of(b"height")

    @pytest.mark.slow
    def test_schema_changes_return_from_a_compacted_backup(self):
        production = self.production({"log.cleaner.backoff.ms": 300})
        registry = self.enterContext(SchemaRegistryClient({"url": f"http://{production.address(1)}"}))
        registry.set_compatibility(level="NONE")
        for field in ("age", "height"):
            production.register("person", field)
        self.wait_for_renewals(2)
        for node in production.nodes:
            production.stop(node)
        snapshot = self.clone(production)
        production.resume()
        production.register("person", "weight")
        registry.delete_version("person", 1)
        for setting in ("segment.ms=100", "min.cleanable.dirty.ratio=0"):
            production.alter("_schemas", setting)
        levels = itertools.cycle(("FORWARD", "BACKWARD"))
        wait_for("compaction", lambda: registry.set_compatibility(level=next(levels)) and production.read("_schemas")[0].offset > 1)
        registry.set_compatibility(level="FULL")
        self.wait_for_backup_of(b"FULL")
        self.wait_for_renewals(2)
        production.kill(*production.nodes)
        snapshot.resume()
        snapshot.wait_for_problem("another copy")
        snapshot.ottla("tier", "claim", "--yes")
        wait_for("the lost setting", lambda: "FULL" in snapshot.http_get(1, "/config"))
        self.assertEqual(json.loads(snapshot.http_get(1, "/subjects/person/versions")), [2, 3])

    @pytest.mark.slow
    def test_an_old_snapshot_continues_after_the_uploads_once_it_has_claimed_the_store(self):
        production, snapshot = self.stopped_with_clone()
        production.resume()
        production.write("orders", b"second")
        production.commit("billing", "orders", 2)
        production.register("people-value", "age")
        self.wait_for_renewals(2)
        production.kill(*production.nodes)
        snapshot.resume()
        snapshot.wait_for_problem("another copy")
        snapshot.ottla("tier", "claim", "--yes")
        wait_for("the newer offset", lambda: snapshot.committed("billing", "orders") == 2)
        self.assertIn("age", snapshot.schema(2))
        snapshot.write("orders", b"third")
        self.assertEqual(snapshot.values("orders"), [b"first", b"second", b"third"])

    @pytest.mark.slow
    def test_a_snapshot_accepts_no_writes_and_a_claim_keeps_its_other_records_in_strays(self):
        production = self.cluster(brokers=2)
        for topic in ("shorter", "longer", "same"):
            production.create(topic, [1, 2], TIERED)
            production.write(topic, b"first")
        production.ottla("configs", "alter", "--cluster", "--set", "ottla.tier.upload.interval.ms=3600000")
        production.write("same", b"not uploaded", until=None)
        self.wait_for_renewals(2)
        for node in production.nodes:
            production.stop(node)
        snapshot = self.clone(production)
        production.resume()
        production.ottla("configs", "alter", "--cluster", "--set", "ottla.tier.upload.interval.ms=300")
        for topic in ("shorter", "longer", "same"):
            production.write(topic, b"second", b"third")
        self.wait_for_renewals(2)
        production.kill(*production.nodes)

        # Without its store, the snapshot cannot know that it is behind.
        away = self.store.rename(self.folder / "away")
        snapshot.resume()
        snapshot.write("shorter", b"other", until=None)
        snapshot.write("longer", b"other", b"other", b"other", until=None)
        for node in snapshot.nodes:
            snapshot.stop(node)
        shutil.rmtree(self.store, ignore_errors=True)
        away.rename(self.store)
        snapshot.resume()
        wait_for("both brokers", lambda: ["another copy" in str(row["problem"]) for row in snapshot.rows("tier", "brokers")] == [True] * 2)
        errors, producer = [], Producer(snapshot.client | {"retries": 0})
        producer.produce("same", b"rejected", on_delivery=lambda failure, _: errors.append(failure and failure.code()))
        producer.flush(TIMEOUT)
        self.assertEqual(errors, [KafkaError.NOT_ENOUGH_REPLICAS])
        self.assertIn("accept no writes", snapshot.ottla("doctor", "--interval", 1, check=False).stdout)
        prompt = snapshot.fails("tier", "claim")
        self.assertIn("shorter-0: this cluster's records at offsets 1 to 1", prompt)
        self.assertIn("longer-0: this cluster's records at offsets 1 to 3", prompt)
        self.assertNotIn("same-0:", prompt)

        snapshot.ottla("tier", "claim", "--yes")
        for topic in ("shorter", "longer", "same"):
            snapshot.write(topic, b"last", until=None)
        for topic in ("shorter", "longer"):
            self.assertEqual(snapshot.values(topic), [b"first", b"second", b"third", b"last"])
        self.assertEqual(snapshot.values("same"), [b"first", b"not uploaded", b"second", b"third", b"last"])
        for node in snapshot.brokers:
            strays = sorted(snapshot.home(node).rglob("*-stray/*.log"))
            found = [(path.parent.name.split("-")[0], path.read_bytes().count(b"other")) for path in strays]
            self.assertEqual(found, [("longer", 6), ("shorter", 2)])


@pytest.mark.slow
class Adoption(OwnershipTest):
    def test_adoption_waits_for_the_owner_lists_its_leftovers_and_stops_it_when_it_returns(self):
        old = self.production()
        old.create("deleted", [1], EVICTED)
        old.write("deleted", b"leftover")
        old.wait_for_backup("deleted")
        old.ottla("topics", "delete", "deleted")
        old.wait_for_backup("deleted", deleted=True)
        new = self.cluster()
        new.ottla("tier", "restore")
        self.assertIn("is running", new.fails("tier", "adopt", "--all", "--yes"))
        old.kill(*old.nodes)
        new.ottla("tier", "adopt", "--all", "--yes")
        wait_for("the deleted topic's directory", lambda: new.rows("tier", "brokers")[0]["unknown_objects"])
        old.resume()
        old.ottla("topics", "delete", "--purge", "orders")
        old.wait_for_problem("has adopted")
        self.wait_for_renewals(6)
        self.assertEqual(new.values("orders"), [b"first"])

    def test_adoption_waits_for_another_restore_of_the_same_objects(self):
        old = self.production()
        old.kill(*old.nodes)
        new, drill = self.cluster(), self.cluster()
        (source,) = (row["backup"] for row in new.rows("tier", "backups"))
        for cluster in (new, drill):
            cluster.ottla("tier", "restore", "--from", source)
        new.wait_for_backup("orders", count=3)
        self.assertIn("another restore", drill.fails("tier", "adopt", "--all", "--yes"))
        drill.kill(*drill.nodes)
        self.assertIn("the stopped cluster", new.ottla("tier", "adopt", "--all", "--yes").stderr)
        new.ottla("configs", "alter", "--cluster", "--set", "ottla.tier.delete.delay.ms=10")
        new.ottla("topics", "delete", "--purge", "orders")
        new.wait_for_problem("may return")
        self.wait_for_renewals(4)
        self.assertTrue(self.objects("segment"))
        new.ottla("tier", "adopt", "--all", "--abandon-other-restores", "--yes")
        wait_for("the purge", lambda: not self.objects("segment"))

    def test_a_claim_after_an_adoption_keeps_the_changes_since_the_last_backup(self):
        old = self.production(SECURED)
        old.ottla("acls", "add", *ACL)
        self.wait_for_backup_of(b"User:leaver")
        old.kill(*old.nodes)
        new = self.cluster(SECURED)
        new.ottla("tier", "restore")
        new.ottla("tier", "adopt", "--all", "--yes")
        new.kill(*new.nodes)
        old.resume()
        old.wait_for_problem("has adopted")
        old.ottla("acls", "remove", *ACL)
        old.ottla("tier", "claim", "--yes")
        self.assertEqual(old.rows("acls", "list"), [])

    def test_a_rehearsal_needs_only_read_access_and_outlasts_the_manifest_that_it_restored(self):
        store = self.enterContext(MockStore())
        store.intercept = lambda r: "reader" in r.headers["Authorization"] and r.command != "GET" and error(403, "AccessDenied")
        production = self.production(store.settings())
        manifests = {key for key in store.objects.copy() if key.endswith(".manifest")}
        drill = self.cluster(store.settings("reader"), has_store=False)
        drill.ottla("tier", "verify")
        drill.ottla("tier", "restore")
        drill.write("orders", b"drill", until=None)
        production.write("orders", b"second")
        wait_for("the old manifest's deletion", lambda: manifests.isdisjoint(store.objects.copy()))
        drill.stop(1)
        drill.resume()
        self.assertEqual(drill.values("orders"), [b"first", b"drill"])
        self.assertIn("an earlier restore ended at offset 1", drill.fails("tier", "restore"))
        production.kill(*production.nodes)
        new = self.cluster(store.settings() | {"ottla.tier.delete.delay.ms": 3000})
        new.ottla("tier", "restore")
        new.ottla("tier", "adopt", "--all", "--yes")
        new.ottla("topics", "delete", "--purge", "orders")
        wait_for("the warning", lambda: "has adopted" in drill.ottla("doctor", "--interval", 1, check=False).stdout)
        wait_for("the purge of the new objects", lambda: "deleted the objects of a deleted topic" in new.log(1))
        self.assertEqual(len(store.segments()), 2)


@pytest.mark.slow
class QuorumRecovery(TieringTest):
    def test_the_store_wins_over_recovered_metadata(self):
        cluster = self.cluster(SECURED | {"offsets.topic.replication.factor": 2}, brokers=2)
        cluster.ottla("acls", "add", *ACL)
        cluster.create("orders", [1, 2], EVICTED | {"retention.ms": 3_600_000})
        cluster.commit("billing", "orders", 0)
        cluster.write("orders", b"known", until="local_start")
        cluster.stop(2)
        cluster.write("orders", b"unknown")
        cluster.ottla("acls", "remove", *ACL)
        cluster.ottla("configs", "alter", "--cluster", "--set", "ottla.acl.groups.claim=groups")
        cluster.ottla("acls", "add", "--principal=Group:interns", "--operation=read", "--topic=salaries", "--deny")
        cluster.alter("orders", "retention.ms=7200000")
        cluster.commit("billing", "orders", 2)
        cluster.create("unseen", [1], EVICTED)
        cluster.write("unseen", b"only in the store")
        cluster.wait_for_backup("unseen")
        self.wait_for_renewals(3)
        cluster.kill(1, 101)
        shutil.rmtree(cluster.home(101))
        cluster.home(101).mkdir()
        cluster.start(2)
        survivor = cluster.internal_address(2)
        recover = ("quorum", "recover", "--config", cluster.root / "101.properties", "--broker", survivor, "--yes")
        wait_for("the recovery", lambda: cluster.ottla(*recover, check=False).returncode == 0)
        cluster.start(101)
        cluster.wait_until_ready(2)
        elect = ("partitions", "recover", "orders", "--yes")
        wait_for("a leader", lambda: cluster.ottla(*elect, check=False) and cluster.state("orders").leader == 2)
        cluster.write("orders", b"new")
        self.assertEqual([row["principal"] for row in cluster.rows("acls", "list")], ["Group:interns"])
        self.assertIn("ottla.acl.groups.claim", cluster.ottla("configs", "describe", "--cluster", "--changed").stdout)
        self.assertIn("7200000", cluster.ottla("configs", "describe", "--topic", "orders").stdout)
        cluster.ottla("partitions", "recover", "__consumer_offsets", "--yes", check=False)
        wait_for("the newer offset", lambda: cluster.committed("billing", "orders") == 2)
        self.assertEqual(cluster.values("orders"), [b"known", b"unknown", b"new"])
        wait_for("the lost topic", lambda: cluster.ottla("tier", "restore", "--topic", "unseen", check=False).returncode == 0)
        self.assertEqual(cluster.values("unseen"), [b"only in the store"])
