"""Damage that no checksum covers: missing segments, base offsets and leader epochs."""

import unittest

from support.cluster import Cluster
from support.segments import flip_bit, stored_batches
from support.waiting import wait_for


class SegmentsTest(unittest.TestCase):
    def test_a_damaged_leader_serves_every_record_after_a_full_stop(self):
        def shift_last_batch(segment):
            flip_bit(segment, stored_batches(segment)[-1].position + 5, 2)

        changes = {
            "oldest": lambda segments: [segment.unlink() for segment in segments[:2]],
            "emptied": lambda segments: segments[1].write_bytes(b""),
            "shifted": lambda segments: shift_last_batch(segments[0]),
            "last": lambda segments: shift_last_batch(segments[-1]),
            "epochs": lambda segments: flip_bit(segments[0].with_name("leader-epoch-checkpoint"), 4),
        }
        with Cluster(brokers=2) as cluster:
            written = {}
            for topic in changes:
                cluster.create(topic, [1, 2])
                written[topic] = cluster.fill(topic)
            cluster.stop(2)
            cluster.stop(1)
            for topic, change in changes.items():
                change(cluster.segments(1, topic))
            for segment in (cluster.segments(1, "emptied")[1], cluster.segments(1, "last")[-1]):
                self.assertIn("Damage at position", cluster.ottla("dump-log", segment, check=False).stdout)
            cluster.start(1, 2)
            for topic, records in written.items():
                cluster.wait_for_state(topic, isr=[1, 2])
                cluster.elect_preferred(topic)
                self.assertEqual(cluster.read(topic), records, topic)
                self.assertEqual(cluster.produce(topic, [(b"k", b"later")])[0].offset, 200)
                wait_for(f"equal copies of {topic}", lambda t=topic: cluster.stored_bytes(1, t) == cluster.stored_bytes(2, t))
