"""A real consumer in a fetch session (KIP-227)."""

import time
import urllib.request

from cluster import BOOTSTRAP, PATIENCE, ClusterTest, create_topic
from kafka import KafkaConsumer, KafkaProducer, TopicPartition

PARTITIONS = 12
SERVERS = BOOTSTRAP.split(",")


def partitions_in_sessions() -> float:
    total = 0.0
    for server in SERVERS:
        with urllib.request.urlopen(f"http://{server}/metrics", timeout=PATIENCE) as page:
            lines = page.read().decode().splitlines()
        total += sum(float(line.split()[1]) for line in lines if line.startswith("ottla_fetch_session_partitions "))
    return total


class FetchSessionTest(ClusterTest):
    def test_kafka_python_reads_pauses_and_resumes_in_a_session(self) -> None:
        topic = create_topic(partitions=PARTITIONS)
        partitions = [TopicPartition(topic, index) for index in range(PARTITIONS)]
        producer = KafkaProducer(bootstrap_servers=SERVERS, acks="all")
        self.addCleanup(producer.close)
        consumer = KafkaConsumer(bootstrap_servers=SERVERS, enable_auto_commit=False, auto_offset_reset="earliest")
        self.addCleanup(consumer.close)
        consumer.assign(partitions)
        received: list[tuple[int, int]] = []

        def poll_until(condition) -> None:
            deadline = time.monotonic() + PATIENCE
            while not condition():
                self.assertLess(time.monotonic(), deadline, received)
                for records in consumer.poll(timeout_ms=200).values():
                    received.extend((record.partition, record.offset) for record in records)

        def produce_to_all() -> None:
            for sent in [producer.send(topic, b"value", partition=index) for index in range(PARTITIONS)]:
                sent.get(PATIENCE)

        poll_until(lambda: partitions_in_sessions() >= PARTITIONS)
        produce_to_all()
        poll_until(lambda: len(received) >= PARTITIONS)
        consumer.pause(*partitions[::2])
        produce_to_all()
        poll_until(lambda: len(received) >= PARTITIONS * 3 // 2)
        consumer.resume(*partitions[::2])
        poll_until(lambda: len(received) >= PARTITIONS * 2)
        self.assertEqual(sorted(received), [(index, offset) for index in range(PARTITIONS) for offset in (0, 1)])
