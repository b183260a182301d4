"""`ottla partitions verify`, `damage` and `skip-damaged`, and what `ottla doctor` says about damage."""

import json
import unittest

from support.cluster import Cluster
from support.segments import flip_bit, stored_batches
from support.waiting import wait_for


class Commands(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(settings={"ottla.scrub.bytes.per.second": 0}))

    def filled(self, topic, replicas):
        self.cluster.create(topic, replicas)
        return self.cluster.fill(topic)

    def damage(self, broker, topic):
        """Damages offsets 10 to 19."""
        segment = self.cluster.segments(broker, topic)[0]
        flip_bit(segment, stored_batches(segment)[1].position + 80)

    def assert_verified(self, topic, exit_code, result, details=""):
        verified = self.cluster.ottla("partitions", "verify", topic, "--output=json", check=False)
        (row,) = json.loads(verified.stdout)
        self.assertEqual((verified.returncode, row["result"]), (exit_code, result), row)
        self.assertIn(details, row["details"])

    def doctor_says(self, text):
        def matches():
            report = json.loads(self.cluster.ottla("doctor", "--json", "--interval=1", check=False).stdout)
            return [finding for finding in report["findings"] + report["notes"] if text in finding["problem"]]

        return wait_for(f"doctor to say {text!r}", matches)[0]

    def test_verify_repairs_a_follower(self):
        self.filled("flipped", [1, 2, 3])
        self.assert_verified("flipped", 0, "intact")
        self.damage(3, "flipped")
        self.assert_verified("flipped", 0, "repaired", "broker 3")
        self.assertEqual(self.cluster.stored_bytes(3, "flipped"), self.cluster.stored_bytes(1, "flipped"))
        self.doctor_says("1 on broker 3")

    def test_verify_finds_valid_batches_of_another_topic(self):
        self.filled("left", [1, 2, 3])
        self.filled("rite", [2])
        self.cluster.segments(2, "left")[0].write_bytes(self.cluster.segments(2, "rite")[0].read_bytes())
        self.assert_verified("left", 1, "different", "[1, 3] and [2]")

    def test_a_replica_that_is_down_makes_results_incomplete_and_prevents_a_skip(self):
        cluster = self.cluster
        records = self.filled("waiting", [1, 3])
        cluster.kill(3)
        self.assert_verified("waiting", 1, "incomplete", "broker 3 was not read")
        self.damage(1, "waiting")
        self.assert_verified("waiting", 1, "damaged", "offsets 10 to 19 (waiting")
        self.assertIn("incomplete for broker 3", cluster.ottla("partitions", "damage", check=False).stderr)
        self.assertIn("--force", cluster.ottla("partitions", "skip-damaged", "waiting", "--partition=0", "--yes", check=False).stderr)
        cluster.start(3)
        cluster.wait_until_ready(3)
        self.assertEqual(cluster.read("waiting"), records)

    def test_the_advice_for_lost_records_skips_them_after_confirmation(self):
        cluster = self.cluster
        records = self.filled("lost", [2, 1])
        self.damage(1, "lost")
        self.damage(2, "lost")
        self.assert_verified("lost", 1, "damaged", "offsets 10 to 19")
        finding = self.doctor_says("No replica has an intact copy")
        self.assertEqual((finding["level"], finding["check"]), ("critical", "damage"))
        advice = finding["next_step"].split("`")[1].split()[1:]
        self.assertIn("nothing was changed", cluster.ottla(*advice, check=False).stderr)
        self.assertIn("no intact copy", cluster.ottla("partitions", "damage").stdout)
        cluster.ottla(*advice, "--yes")
        self.assertEqual(cluster.read("lost"), records[:10] + records[20:])
        self.assert_verified("lost", 0, "intact", "skipped")
        self.assertIn("no damage to skip", cluster.ottla(*advice).stdout)

    def test_doctor_shows_the_state_of_the_scrubber(self):
        self.doctor_says("The scrubber is disabled on broker 1")
        with Cluster(brokers=1, settings={"ottla.scrub.interval.ms": 1000}) as self.cluster:
            self.doctor_says("scrubber pass ended")

    def test_verify_needs_alter_and_a_skip_also_delete(self):
        settings = {
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found": "true",
        }
        with Cluster(brokers=1, settings=settings) as self.cluster:
            self.filled("secret", [1])
            self.damage(1, "secret")
            self.assert_verified("secret", 1, "damaged")
            self.cluster.ottla("acls", "add", "--principal=User:ANONYMOUS", "--operation=read", "--topic=secret")
            refused = self.cluster.ottla("partitions", "skip-damaged", "secret", "--partition=0", "--yes", check=False)
            self.assertIn("TOPIC_AUTHORIZATION_FAILED", refused.stderr)
            self.cluster.settings["allow.everyone.if.no.acl.found"] = "false"
            self.cluster.stop(1)
            self.cluster.start(1)
            self.cluster.wait_until_ready(1)
            self.assert_verified("secret", 1, "incomplete", "CLUSTER_AUTHORIZATION_FAILED")
