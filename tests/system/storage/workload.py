"""Writes the same history to many topics with librdkafka, and compares what a consumer reads with what was acknowledged."""

import collections
import time

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
)

from support.cluster import HOUR_MS
from support.segments import Record
from support.waiting import TIMEOUT, wait_for

LOG_START = 4
CONFIGS = {"segment.ms": HOUR_MS, "message.timestamp.after.max.ms": 100 * HOUR_MS, "min.insync.replicas": 2}
COMPACTION = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0.01, "delete.retention.ms": 0}


def is_compacted(topic):
    return topic.startswith("compacted")


def latest_values(records):
    return {record for record in {record.key: record for record in sorted(records)}.values() if record.value is not None}


class Workload:
    """Topics whose names start with `compacted` have overwritten and deleted keys. The others have a raised log start offset."""

    def __init__(self, cluster, assignments):
        self.cluster, self.topics = cluster, list(assignments)
        self.acknowledged = collections.defaultdict(list)
        self._unknown_outcome = set()
        self._first_timestamp, self._sequence, self._segment = int(time.time() * 1000), 0, 0
        new_topics = [
            NewTopic(topic, 1, replica_assignment=[replicas], config=CONFIGS | (COMPACTION if is_compacted(topic) else {}))
            for topic, replicas in assignments.items()
        ]
        self._administer(lambda admin: admin.create_topics(new_topics))

    def _client_config(self):
        return {"bootstrap.servers": self.cluster.bootstrap, "log_level": 0, "retry.backoff.ms": 20, "retry.backoff.max.ms": 200}

    def _administer(self, call):
        admin = AdminClient(self._client_config())
        for future in call(admin).values():
            future.result(TIMEOUT)

    def _send(self, producer, pairs, committed=True):
        """Returns the topics whose writes failed."""
        failed = set()

        def on_delivery(error, message):
            if error:
                failed.add(message.topic())
                self._unknown_outcome.add((message.topic(), message.key()))
            elif committed:
                self.acknowledged[message.topic()].append(Record(message.offset(), message.key(), message.value()))

        timestamp = self._first_timestamp + self._segment * 2 * HOUR_MS
        for topic in self.topics:
            for key, value in pairs:
                producer.produce(topic, value, key, 0, on_delivery=on_delivery, timestamp=timestamp)
        assert producer.flush(2 * TIMEOUT) == 0
        return failed

    def _unique_pair(self):
        self._sequence += 1
        return b"key-%d" % self._sequence, b"%d " % self._sequence * 1100

    def write_transactions(self, *segments):
        """Writes a committed and an aborted transaction to each of these segments, which count from 0."""
        producer = Producer(self._client_config() | {"transactional.id": "workload", "linger.ms": 1000})
        producer.init_transactions(TIMEOUT)
        producer.list_topics(timeout=TIMEOUT)
        for segment in segments:
            self._segment = segment
            for commit in (True, False):
                producer.begin_transaction()
                pairs = [self._unique_pair(), (b"overwritten", b"%d" % self._sequence)]
                if segment < 3:
                    pairs.append((b"deleted", None if segment == 2 and commit else b"to be deleted"))
                assert not self._send(producer, pairs, commit)
                (producer.commit_transaction if commit else producer.abort_transaction)(TIMEOUT)

    def write_record(self, timeout=TIMEOUT):
        """Returns the topics that are not writable."""
        producer = Producer(self._client_config() | {"enable.idempotence": True, "message.timeout.ms": timeout * 1000})
        return self._send(producer, [self._unique_pair()])

    def delete_first_records(self):
        topics = [topic for topic in self.topics if not is_compacted(topic)]
        self._administer(lambda admin: admin.delete_records([TopicPartition(topic, 0, LOG_START) for topic in topics]))
        for topic in topics:
            self.acknowledged[topic] = [record for record in self.acknowledged[topic] if record.offset >= LOG_START]

    def write_metadata_snapshot(self):
        """Changes a topic's configuration until every controller has a snapshot, which takes 5,000 entries."""
        self.cluster.create("reconfigured", [3])
        admin = AdminClient(self._client_config())
        for change in range(10_000):
            if change % 100 == 0 and all(any(self.cluster.home(node).glob("*/*.checkpoint")) for node in self.cluster.controllers):
                self._administer(lambda admin: admin.delete_topics(["reconfigured"]))
                return
            entry = ConfigEntry("retention.ms", str(HOUR_MS + change), incremental_operation=AlterConfigOpType.SET)
            (future,) = admin.incremental_alter_configs([ConfigResource("topic", "reconfigured", incremental_configs=[entry])]).values()
            future.exception(TIMEOUT)
        raise AssertionError("a controller has written no snapshot")

    def wait_for_compaction(self, broker):
        topics = list(filter(is_compacted, self.topics))
        wait_for("compaction", lambda: not any(b"to be deleted" in self.cluster.stored_bytes(broker, topic) for topic in topics))

    def check(self, timeout):
        """Reads every topic with read_committed. Returns (outcome, details) for each topic with a wrong result."""
        settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "auto.offset.reset": "error"}
        consumer = Consumer(self._client_config() | settings | {"fetch.wait.max.ms": 20, "fetch.error.backoff.ms": 100})
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING) for topic in self.topics])
        read, at_end, errors = collections.defaultdict(list), set(), {}
        # A new leader's high watermark may lag, so the end counts only after the last acknowledged record.
        pending = {topic: max(self.acknowledged[topic]).offset for topic in self.topics}
        deadline = time.monotonic() + timeout
        while pending and time.monotonic() < deadline:
            for message in consumer.consume(1000, 0.05):
                topic = message.topic()
                if not message.error():
                    at_end.discard(topic)
                    if (topic, message.key()) not in self._unknown_outcome:
                        read[topic].append(Record(message.offset(), message.key(), message.value()))
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    at_end.add(topic)
                    if message.offset() > pending.get(topic, message.offset()):
                        del pending[topic]
                else:
                    errors[topic] = message.error().str()
        consumer.close()
        results = {topic: self._compare(topic, read[topic], topic in at_end, errors.get(topic)) for topic in self.topics}
        return {topic: result for topic, result in results.items() if result}

    def _compare(self, topic, read, reached_end, error):
        acknowledged = self.acknowledged[topic]
        required = latest_values(acknowledged) if is_compacted(topic) else set(acknowledged)
        if reached_end and (missing := required - set(read)):
            return "lost", f"offsets {sorted(record.offset for record in missing)}"
        unexpected = set(read) - set(acknowledged)
        if reached_end:
            unexpected |= latest_values(read) - required
        if unexpected or len(set(read)) < len(read):
            return "resurrected", f"offsets {sorted(record.offset for record in unexpected)}"
        if not reached_end:
            return "unavailable", f"the consumer stopped after {len(read)} records: {error}"
        return None
