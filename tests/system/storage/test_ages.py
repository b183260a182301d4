"""Expired producers stay expired on a new replica."""

import unittest

import pytest
from confluent_kafka import Producer
from kafka.protocol.admin import DescribeProducersRequest

from storage.test_copies import reassign
from support.cluster import Cluster
from support.waiting import TIMEOUT, wait_for

pytestmark = pytest.mark.slow


def write_with_new_producer(cluster):
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    producer.produce("events", b"v", timestamp=1)
    assert producer.flush(TIMEOUT) == 0


def producers(cluster, broker):
    topic = DescribeProducersRequest.TopicRequest(name="events", partition_indexes=[0])
    partition = cluster.request(broker, DescribeProducersRequest[0](topics=[topic])).topics[0].partitions[0]
    return None if partition.error_code else len(partition.active_producers)


class AgesTest(unittest.TestCase):
    def test_a_new_replica_has_only_the_live_producers(self):
        with Cluster(brokers=2, settings={"producer.id.expiration.check.interval.ms": 100, "min.insync.replicas": 1}) as cluster:
            cluster.create("events", [1], {"retention.ms": "-1"})
            write_with_new_producer(cluster)
            cluster.ottla("configs", "alter", "--cluster", "--set", "producer.id.expiration.ms=2000")
            wait_for("the producer to expire", lambda: producers(cluster, 1) == 0)
            cluster.ottla("configs", "alter", "--cluster", "--set", "producer.id.expiration.ms=3600000")
            write_with_new_producer(cluster)
            reassign(cluster, "events", 2)
            self.assertEqual(wait_for("the new leader", lambda: producers(cluster, 2)), 1)
