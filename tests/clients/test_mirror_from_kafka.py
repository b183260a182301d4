"""A mirror link copies a topic and a group's offset from a real Kafka. After the promotion, the group continues in Ottla."""

import contextlib
import os
import subprocess
import unittest

from cluster import PATIENCE, QUIET, WaitingTest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from own_cluster import OwnCluster
from real_kafka import RealKafka


def committed(consumer):
    """The group's position, or None while a new cluster's coordinator starts. An assignment would not ask again."""
    try:
        (position,) = consumer.committed([TopicPartition("orders", 0)], PATIENCE)
    except KafkaException:
        return None
    return None if position.error else [position]


class MirrorFromKafkaTest(WaitingTest):
    def produce(self, cluster, numbers):
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "log_level": QUIET})
        for number in numbers:
            producer.produce("orders", str(number))
        self.assertEqual(producer.flush(PATIENCE), 0)

    def consume(self, cluster, count):
        """Continues at the group's offset, and commits the new one."""
        settings = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False, "log_level": QUIET}
        with contextlib.closing(Consumer({"bootstrap.servers": cluster.bootstrap, **settings})) as consumer:
            consumer.assign(self.wait_until(lambda: committed(consumer), "the group's coordinator does not respond"))
            records = [(record.offset(), int(record.value())) for record in consumer.consume(count, PATIENCE)]
            consumer.commit(asynchronous=False)
        return records

    def test_a_group_continues_after_the_promotion(self):
        settings = ["offsets.topic.num.partitions=1"]
        kafka = self.enterContext(contextlib.closing(RealKafka(settings=settings, jvm=["-XX:TieredStopAtLevel=1"])))
        ottla = self.enterContext(contextlib.closing(OwnCluster(settings=settings)))
        kafka.start()
        ottla.start()

        def mirror(*arguments):
            command = [os.environ["OTTLA_BIN"], "mirror", *arguments, "--bootstrap-server", ottla.bootstrap]
            result = subprocess.run(command, input="", capture_output=True, text=True, timeout=PATIENCE, check=False)
            self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

        self.produce(kafka, range(100))
        self.assertEqual(self.consume(kafka, 40), [(n, n) for n in range(40)])
        mirror("create", "old", "--source-servers", kafka.bootstrap)
        mirror("status", "old", "--wait-for-lag", "0")
        mirror("promote", "old")
        self.produce(ottla, range(100, 110))
        self.assertEqual(self.consume(ottla, 70), [(n, n) for n in range(40, 110)])


if __name__ == "__main__":
    unittest.main()
