"""Groups' positions and ACLs across a mirror link. tests/mirror-model tries many more orders of these events."""

import contextlib
import shutil

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions

from support.site import MirrorTest, Site, retry_until, values
from support.waiting import TIMEOUT

pytestmark = pytest.mark.slow


def consumer(site: Site, group: str) -> contextlib.closing[Consumer]:
    return contextlib.closing(Consumer(site.client() | {"group.id": group, "enable.auto.commit": False}))


def commit(site: Site, group: str, offset: int, partition: int = 0) -> None:
    with consumer(site, group) as client:
        retry_until("a commit", lambda: client.commit(offsets=[TopicPartition("orders", partition, offset)], asynchronous=False))


def position(site: Site, group: str) -> int:
    with consumer(site, group) as client:
        return max(-1, client.committed([TopicPartition("orders", 0)], TIMEOUT)[0].offset)


def read_acl(user: str, topic: str) -> list[str]:
    return ["--principal", f"User:{user}", "--operation", "read", "--topic", topic]


def add_administrator(site: Site) -> None:
    for resource in ("--cluster", "--topic=*"):
        site.ottla("acls", "add", "--principal", "User:admin", "--operation", "all", resource)


def denied_users(site: Site) -> set[str]:
    denials = (line for line in site.ottla("acls", "list").splitlines() if "DENY" in line.upper())
    return {line.split("User:")[1].split()[0] for line in denials} - {"ottla-mirror-placeholder"}


class GroupsAndAcls(MirrorTest):
    def setUp(self) -> None:
        self.east, self.west = self.site(users=["eve"]), self.site(users=["eve"])
        self.east.create("orders")
        self.east.produce("orders", values("order", 10))

    def test_a_promotion_keeps_each_groups_last_write(self) -> None:
        east, west = self.east, self.west
        expected = {"reset-there": 2, "reset-here": 3, "deleted": -1, "busy": 9, "ahead": 10}
        for group in expected:
            commit(east, group, 8)
        west.link(east)
        retry_until("the offsets", lambda: all(position(west, group) == 8 for group in expected))
        west.create("invoices")
        member = self.enterContext(consumer(west, "busy"))
        member.subscribe(["invoices"])
        retry_until("an assignment", lambda: member.poll(0.2) or member.assignment())
        commit(east, "ahead", 50)
        west.wait_for_status('"ahead" in orders: its offset was beyond the end of the copy')
        west.pause()
        commit(east, "reset-there", 2)
        commit(west, "reset-here", 3)
        commit(east, "busy", 9)
        east.admin.delete_consumer_groups(["deleted"])["deleted"].result()
        west.mirror("resume")
        self.assertIn('"reset-here" in orders: it keeps an offset', west.mirror("promote"))
        self.assertEqual({group: position(west, group) for group in expected}, expected)

    def test_a_failback_lowers_unknown_groups_and_repeats_revocations(self) -> None:
        east, west = self.east, self.west
        east.ottla("acls", "add", *read_acl("eve", "orders"))
        west.link(east)
        west.mirror("failover", "--yes")
        west.ottla("acls", "remove", *read_acl("eve", "orders"))
        east.produce("orders", values("lost", 5))
        commit(east, "late", 15)
        self.assertIn("revoked on the peer too", west.turn("failback", east, "--yes"))
        self.assertEqual(position(east, "late"), 10)
        self.assertNotIn("User:eve", east.ottla("acls", "list"))

    def test_a_revocation_between_two_links_arrives_with_the_denials(self) -> None:
        east, west = self.east, self.west
        east.ottla("acls", "add", *read_acl("eve", "orders"))
        west.link(east)
        west.mirror("delete", "--delete-topics", "--yes")
        west.stop()
        west.start()
        east.ottla("acls", "remove", *read_acl("eve", "orders"))
        east.ottla("acls", "add", *read_acl("analyst", "*"))
        east.ottla("acls", "add", *read_acl("*", "payroll"), "--deny")
        west.link(east, "--exclude-topics", "payroll")
        acls = west.ottla("acls", "list")
        self.assertNotIn("User:eve", acls)
        (denial,) = (line for line in acls.splitlines() if "payroll" in line)
        self.assertIn("User:analyst", denial)

    def test_a_moved_group_keeps_its_idle_partitions_when_the_source_deletes_it(self) -> None:
        east, west = self.east, self.west
        east.admin.create_partitions([NewPartitions("orders", 2)])["orders"].result()
        for group in ("moved", "unused"):
            commit(east, group, 8)
        west.link(east)
        retry_until("the offsets", lambda: position(west, "moved") == position(west, "unused") == 8)
        commit(west, "moved", 0, partition=1)
        for group in ("moved", "unused"):
            east.admin.delete_consumer_groups([group])[group].result()
        west.mirror("promote")
        self.assertEqual((position(west, "moved"), position(west, "unused")), (8, -1))

    def test_a_failover_names_an_offset_that_is_ahead_of_the_lost_source(self) -> None:
        east, west = self.east, self.west
        commit(east, "drill", 2)
        west.link(east)
        commit(west, "drill", 9)
        west.wait_for_status("higher than the source's")
        east.stop()
        west.stop()
        west.start()
        self.assertEqual(position(west, "drill"), 9)
        self.assertIn('"drill" in orders: it keeps an offset', west.mirror("failover", "--yes"))

    def test_a_later_link_leaves_the_prefix_acls_of_an_earlier_wave(self) -> None:
        east, west = self.east, self.west
        east.create("invoices")
        acl = [*read_acl("eve", "ord"), "--prefixed"]
        east.ottla("acls", "add", *acl)
        west.link(east, "--topics", "orders")
        west.mirror("promote")
        west.mirror("delete")
        west.link(east, "--topics", "invoices")
        east.ottla("acls", "remove", *acl)
        west.mirror("promote")
        self.assertIn("User:eve", west.ottla("acls", "list"))

    def test_offsets_follow_after_a_promotion_until_the_source_is_restored(self) -> None:
        east, west = self.east, self.west
        commit(east, "late", 2)
        east.stop()
        shutil.copytree(east.data, east.root / "backup")
        east.start()
        east.produce("orders", values("unsaved", 5))
        west.link(east)
        west.mirror("promote")
        commit(east, "late", 8)
        retry_until("the offset", lambda: position(west, "late") == 8)
        east.stop()
        shutil.rmtree(east.data)
        shutil.move(east.root / "backup", east.data)
        east.start()
        east.produce("orders", values("other", 5))
        commit(east, "late", 15)
        west.wait_for_status("another record at offset 14")
        self.assertIn(position(west, "late"), (2, 8))

    def test_a_denial_for_everybody_spares_the_administrator(self) -> None:
        east, west = self.east, self.west
        add_administrator(west)
        east.ottla("acls", "add", *read_acl("eve", "orders"))
        east.ottla("acls", "add", *read_acl("*", "*"), "--deny")
        west.link(east)
        self.assertEqual(denied_users(west), {"eve"})
        west.turn("reverse", east)
        east.turn("reverse", west)
        promotion = west.mirror("promote")
        self.assertEqual(denied_users(west), {"eve"})
        self.assertIn("copied only for the principals", promotion)

    def test_reversing_twice_leaves_each_cluster_its_own_acls(self) -> None:
        east, west = self.east, self.west
        add_administrator(west)
        east.create("payroll")
        east.ottla("acls", "add", *read_acl("eve", "*"))
        east.ottla("acls", "add", *read_acl("*", "ord"), "--prefixed", "--deny")
        east.ottla("acls", "add", *read_acl("*", "payroll"), "--deny")
        west.link(east, "--exclude-topics", "payroll")
        before = east.ottla("acls", "list")
        west.turn("reverse", east)
        east.turn("reverse", west)
        self.assertEqual(east.ottla("acls", "list"), before)
        west.mirror("promote")
        self.assertEqual(denied_users(west), {"eve"})
        self.assertEqual(west.ottla("acls", "list").count("User:admin"), 2)

    def test_a_revocation_right_after_a_reversal_arrives(self) -> None:
        east, west = self.east, self.west
        east.ottla("acls", "add", *read_acl("eve", "*"))
        west.link(east)
        west.mirror("reverse", "--peer-bootstrap-server", east.address, "--reverse-servers", west.address)
        west.ottla("acls", "remove", *read_acl("eve", "*"))
        east.mirror("promote")
        self.assertNotIn("User:eve", east.ottla("acls", "list"))

    def test_a_reversal_fails_until_the_peer_has_adopted_its_acls(self) -> None:
        east, west = self.east, self.west
        east.ottla("acls", "add", *read_acl("bob", "orders"))
        west.link(east)
        reverse = ("reverse", "--peer-bootstrap-server", east.address)
        denied = west.mirror(*reverse, "--reverse-config", west.client_file("eve"), succeeds=False)
        self.assertIn("on the peer: cannot read the source's ACLs", denied)
        west.ottla("acls", "remove", *read_acl("bob", "orders"))
        east.mirror("pause")
        self.assertIn("on the peer: the link is paused", west.mirror(*reverse, "--reverse-servers", west.address, succeeds=False))
        east.mirror("resume")
        self.assertNotIn("do not follow", west.turn("reverse", east))
        self.assertNotIn("User:bob", east.ottla("acls", "list"))

    def test_a_failback_names_the_diverged_records_although_the_adoption_fails(self) -> None:
        east, west = self.east, self.west
        west.link(east)
        west.mirror("promote")
        east.produce("orders", values("late", 3))
        peer = ("--peer-bootstrap-server", east.address, "--reverse-config", west.client_file("eve"))
        self.assertRegex(west.mirror("failback", *peer, "--yes", succeeds=False), r"orders +0 +10 +12 |still truncating 1 partitions")
        self.assertIn("are promoted here", west.mirror("reverse", *peer, "--cancel", succeeds=False))

    def test_a_failback_names_the_diverged_records_although_another_topic_is_rejected(self) -> None:
        east, west = self.east, self.west
        east.create("other")
        west.link(east)
        west.mirror("promote")
        east.produce("orders", values("late", 3))
        east.delete("other")
        east.create("other")
        peer = ("--peer-bootstrap-server", east.address, "--reverse-servers", west.address)
        output = west.mirror("failback", *peer, "--yes", succeeds=False)
        self.assertIn("the peer rejected 1 topics", output)
        self.assertRegex(output, r"orders +0 +10 +12 |still truncating 1 partitions")
        self.assertNotIn("now runs on the peer", output)

    def test_a_failback_says_that_the_link_skips_acls(self) -> None:
        self.west.link(self.east, "--skip-acls")
        self.west.mirror("promote")
        self.assertIn("because the link has --skip-acls", self.west.turn("failback", self.east, "--yes"))

    def test_a_placeholder_replaces_the_standby_administrator_on_an_open_primary(self) -> None:
        east, west = self.site({"allow.everyone.if.no.acl.found": "true"}, users=["eve"]), self.west
        east.create("news")
        add_administrator(west)
        west.link(east)
        west.turn("reverse", east, "--accept-new-readers")
        east.mirror("promote")
        self.assertNotIn("User:admin", east.ottla("acls", "list"))
        self.assertIn("placeholder", east.ottla("acls", "list"))

    def test_a_more_open_cluster_gets_a_copy_only_if_the_operator_accepts_new_readers(self) -> None:
        everyone = {"allow.everyone.if.no.acl.found": "true"}
        for west, key in ((self.site(), "authorizer.class.name"), (self.site(everyone, users=["eve"]), *everyone)):
            # This user may not even list the source's ACLs.
            for source in (["--source-servers", self.east.address], ["--source-config", self.east.client_file("eve")]):
                self.assertRegex(west.mirror("create", *source, succeeds=False), f"{key}.*--accept-new-readers")
            west.link(self.east, "--accept-new-readers")
            west.link(self.east)
            # The consent outlasts a change that copies nothing else.
            west.link(self.east, "--replace", "--skip-quotas")

    def test_an_open_cluster_needs_the_acls_of_an_open_source(self) -> None:
        east, west = (self.site({"allow.everyone.if.no.acl.found": "true"}, users=["eve"]) for _ in range(2))
        east.create("payroll")
        east.ottla("acls", "add", *read_acl("bob", "payroll"))
        refusal = west.mirror("create", "--source-servers", east.address, "--skip-acls", succeeds=False)
        self.assertRegex(refusal, "--skip-acls.*--accept-new-readers")
        west.link(east)

    def test_a_narrowed_denial_keeps_its_topics_closed_without_any_other_acl(self) -> None:
        east, west = self.east, self.site({"allow.everyone.if.no.acl.found": "true"}, users=["eve"])
        east.create("news")
        add_administrator(west)
        east.ottla("acls", "add", *read_acl("*", "ord"), "--prefixed", "--deny")
        west.link(east, "--accept-new-readers")
        west.mirror("promote")
        west.mirror("delete")
        west.ottla("acls", "remove", "--principal", "User:admin", "--operation", "all", "--topic=*")
        eve = AdminClient(west.client("eve"))
        self.assertEqual(retry_until("an open topic", lambda: {"news", "orders"} & set(eve.list_topics(timeout=TIMEOUT).topics)), {"news"})

    def test_denials_that_limit_or_spare_an_administrator_are_named(self) -> None:
        east, west = self.east, self.west
        add_administrator(west)
        east.ottla("acls", "add", *read_acl("*", "pay"), "--prefixed")
        east.ottla("acls", "add", *read_acl("*", "payroll"), "--deny")
        east.ottla("acls", "add", *read_acl("*", "ord"), "--prefixed", "--deny")
        west.link(east, "--exclude-topics", "payroll")
        outputs = [west.mirror("status"), west.mirror("promote", "--dry-run")]
        east.stop()
        for output in (*outputs, west.mirror("failover", "--yes")):
            self.assertRegex(output, '"payroll".*limits an administrator')
            self.assertRegex(output, '"ord".*copied only for the principals')

    def test_a_narrowed_denial_ignores_the_rights_on_other_topics(self) -> None:
        east, west = self.east, self.west
        add_administrator(west)
        for user, topic in (("eve", "orders"), ("analyst", "*"), ("*", "news"), ("bob", "invoices")):
            east.ottla("acls", "add", *read_acl(user, topic))
        east.ottla("acls", "add", *read_acl("*", "ord"), "--prefixed", "--deny")
        west.link(east)
        self.assertEqual(denied_users(west), {"eve", "analyst"})

    def test_a_narrowed_denial_limits_a_right_that_is_granted_after_a_promotion(self) -> None:
        east, west = self.east, self.west
        add_administrator(west)
        east.create("invoices")
        east.ottla("acls", "add", *read_acl("*", "ord"), "--prefixed", "--deny")
        west.link(east)
        west.mirror("promote", "--topics", "orders")
        east.ottla("acls", "add", *read_acl("eve", "orders-"), "--prefixed")
        west.mirror("promote")
        self.assertEqual(denied_users(west), {"eve"})

    def test_a_failback_cancels_a_pending_offset_beyond_the_truncation(self) -> None:
        east, west = self.east, self.west
        west.link(east)
        west.mirror("failover", "--yes")
        east.produce("orders", values("lost", 5))
        commit(east, "pending", 4)
        producer = Producer(east.client() | {"transactional.id": "job", "transaction.timeout.ms": 600_000})
        producer.init_transactions(TIMEOUT)
        producer.begin_transaction()
        with consumer(east, "pending") as client:
            producer.send_offsets_to_transaction([TopicPartition("orders", 0, 15)], client.consumer_group_metadata(), TIMEOUT)
        west.turn("failback", east, "--yes")
        producer.commit_transaction(TIMEOUT)
        self.assertEqual(position(east, "pending"), 4)
