"""Which topics a link selects, who owns them after a promotion, and what a change of roles keeps."""

import pytest

from support.site import MirrorTest, retry_until, values

pytestmark = pytest.mark.slow


class TopicsTest(MirrorTest):
    def test_every_command_names_hidden_and_skipped_topics(self):
        east, west = self.site(users=["link"]), self.site()
        for topic in ("open", "secret", "__tool"):
            east.create(topic)
        for resource in ("--topic=open", "--topic=__tool", "--cluster"):
            east.ottla("acls", "add", "--principal", "User:link", "--operation", "all", resource)
        source = ("--source-config", east.client_file("link"))
        outputs = [west.ottla("mirror", "check", *source, succeeds=False)]
        create = ("create", "--accept-new-readers", *source)
        west.mirror(*create)
        outputs.append(west.mirror("status", "--wait-for-lag", 0, succeeds=False))
        outputs.append(west.ottla("mirror", "verify", *source, succeeds=False))
        for output in outputs:
            self.assertIn("secret", output)
            self.assertIn("__tool", output)
        self.assertIn("secret", west.mirror("promote", "--dry-run", succeeds=False))

        selection = ("--topics", ".*|__.*", "--exclude-topics", "secret")
        west.mirror(*create, "--replace", *selection)
        self.assertIn("not repeated: --topics, --exclude-topics", west.mirror(*create, "--replace", "--dry-run"))
        self.assertIn("__tool", west.mirror("promote"))
        self.assertIn("2 equal", west.ottla("mirror", "verify", *source, *selection))

    def test_a_promoted_topic_stays_deleted_and_late_writes_are_reported(self):
        east, west = (self.site({"log.cleaner.max.compaction.lag.ms": 7_200_000}), self.site())
        for topic in ("dropped", "recreated", "waiting"):
            east.create(topic)
        east.produce("recreated", values("v", 5))
        west.link(east)
        self.assertEqual(west.configs("waiting")["max.compaction.lag.ms"], "7200000")
        west.mirror("promote", "--topics", "dropped|recreated")
        west.delete("dropped")
        east.create("later")
        retry_until("a sync", lambda: "later" in west.topics())
        self.assertIn("topic dropped: left out", west.mirror("promote"))
        self.assertNotIn("dropped", west.topics())
        east.delete("recreated")
        east.create("recreated")
        east.produce("recreated", values("late", 2))
        west.wait_for_status("recreated-0: the source has records at offsets 0 to 1")

    def test_a_failover_names_uncopied_topics_after_the_source_is_lost(self):
        east, west = self.site(), self.site()
        for topic in ("t", "__tool"):
            east.create(topic)
        west.link(east)
        for site in (west, east):
            site.create("clash")
        west.wait_for_status("topic clash")
        east.stop()
        west.wait_for_status("problem: broker 1:")
        output = west.mirror("failover", "--dry-run")
        self.assertIn("topic clash", output)
        self.assertIn("topic __tool", output)
        west.stop()
        west.start()
        self.assertIn("cannot tell which of the source's topics", west.mirror("failover", "--yes"))

    def test_reversing_twice_changes_nothing(self):
        east, west = self.site(), self.site()
        first_id = east.register("t-value", "int")
        east.create("t", {"confluent.value.schema.validation": "true"})
        west.create("own")
        before = [east.configs(topic) for topic in ("t", "_schemas")]
        west.link(east)
        self.assertIn("not copied to the peer: own", west.turn("reverse", east))
        east.wait_for_status("topic own: left out")
        east.create("scratch")
        self.assertIn("not copied to the peer: scratch", east.turn("reverse", west))
        self.assertEqual([east.configs(topic) for topic in ("t", "_schemas")], before)
        self.assertNotIn("own", east.topics())
        west.produce("own", ["writable"])
        self.assertEqual(east.register("u-value", "long"), first_id + 1)
        west.turn("reverse", east)
        east.turn("reverse", west)
        self.assertNotIn("scratch", west.topics())
        self.assertNotIn("own", east.topics())

    def test_the_restored_link_copies_a_topic_that_a_failover_left_behind(self):
        east, west = self.site(), self.site()
        east.create("t")
        west.link(east)
        west.pause()
        east.create("late")
        west.mirror("failover", "--yes")
        west.turn("failback", east, "--yes")
        east.turn("reverse", west)
        retry_until("the copy", lambda: "late" in west.topics())

    def test_no_schema_id_is_assigned_twice_through_two_failovers(self):
        east, west = self.site(), self.site()
        ids = [east.register("copied", "int")]
        west.link(east)
        for lost, standby, types in ((east, west, ("long", "float")), (west, east, ("bytes", "string"))):
            standby.pause()
            ids.append(lost.register(types[0], types[0]))
            self.assertIn("schemas adopt", standby.mirror("failover", "--yes"))
            standby.ottla("schemas", "adopt")
            ids.append(standby.register(types[1], types[1]))
            standby.create(types[1])
            standby.turn("failback", lost, "--yes")
            self.assertIn(types[1], lost.topics(), "a topic from after the failover is copied back")
        self.assertEqual(ids, sorted(set(ids)))
