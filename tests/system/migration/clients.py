"""The workload, and everything that a client can observe of a cluster."""

import json
import os
from pathlib import Path
from typing import Any

from confluent_kafka import (
    Consumer,
    KafkaError,
    Message,
    Producer,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ConfigResource,
    ConfigSource,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from migration.cluster import Cluster
from support import kafka_requests, wire
from support.site import Site, retry_until
from support.waiting import TIMEOUT

PARTITIONS = 3
TOPICS = {
    "orders": {"segment.bytes": "1048576", "retention.ms": "-1"},
    "payments": {},
    "profiles": {"cleanup.policy": "compact", "segment.bytes": "1048576", "min.cleanable.dirty.ratio": "0.01"},
    "idle": {},
}
GROUPS = {"classic-group": "classic", "kip848-group": "consumer"}


def results(futures: dict[Any, Any]) -> list[Any]:
    return [future.result() for future in futures.values()]


def share_start(site: Site) -> int:
    (row,) = json.loads(site.ottla("groups", "lag", "workers", "--output", "json"))
    return row["committed_offset"]


class Clients:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.common = {"log_level": 0, "reconnect.backoff.max.ms": 500}
        self.anonymous = self.common | {"bootstrap.servers": cluster.bootstrap()}
        self.alice = self.common | {
            "bootstrap.servers": cluster.bootstrap("CLIENT"),
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": "alice",
            "sasl.password": "alice-secret",
        }
        self.admin = AdminClient(self.anonymous)
        # The value of every acknowledged record of `orders`, by partition and offset.
        self.acknowledged: dict[tuple[int, int], bytes] = {}

    def connect(self) -> None:
        """Waits until all brokers run and all replicas are in sync."""

        def knows_all_brokers(address: str) -> bool:
            response = wire.send(address, kafka_requests.metadata())
            return bool(response) and len(response.brokers) == len(self.cluster.brokers)

        # librdkafka fails its requests to a broker when another broker's older metadata leaves that broker out.
        retry_until("every broker to know the others", lambda: all(map(knows_all_brokers, self.cluster.bootstrap().split(","))))
        self.admin = AdminClient(self.anonymous)

        def is_ready() -> bool:
            found = self.admin.list_topics(timeout=3)
            partitions = [one for topic in found.topics.values() for one in topic.partitions.values()]
            in_sync = all(one.leader >= 0 and len(one.isrs) == len(one.replicas) for one in partitions)
            return in_sync and len(found.brokers) == len(self.cluster.brokers)

        retry_until("a ready cluster", is_ready)

    def create_everything(self) -> None:
        replicas = len(self.cluster.brokers)
        topics = TOPICS | {"deleted": {}}
        results(self.admin.create_topics([NewTopic(t, PARTITIONS, replicas, config=c) for t, c in topics.items()]))
        results(self.admin.delete_topics(["deleted"]))
        scram = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
        results(self.admin.alter_user_scram_credentials([UserScramCredentialUpsertion("alice", scram, b"alice-secret")]))
        allow, deny = AclPermissionType.ALLOW, AclPermissionType.DENY
        rules = [
            (ResourceType.TOPIC, "*", AclOperation.ALL, allow),
            (ResourceType.GROUP, "*", AclOperation.ALL, allow),
            (ResourceType.TRANSACTIONAL_ID, "*", AclOperation.ALL, allow),
            (ResourceType.TOPIC, "idle", AclOperation.WRITE, deny),
        ]
        literal = ResourcePatternType.LITERAL
        acls = [AclBinding(kind, name, literal, "User:alice", "*", op, how) for kind, name, op, how in rules]
        results(self.admin.create_acls(acls))
        set_quota = Path(__file__).with_name("SetQuota.java")
        self.cluster.kafka_tool(str(set_quota), self.cluster.bootstrap(), "alice", "123456789")
        self.connect()

    def produce(self, count: int) -> None:
        """Writes with a new idempotent producer, whose id must not collide with an earlier one."""
        producer = Producer(self.alice | {"enable.idempotence": True, "compression.type": "zstd"})
        before = len(self.acknowledged)

        def on_delivery(error: KafkaError | None, message: Message) -> None:
            assert error is None, error
            self.acknowledged[message.partition(), message.offset()] = message.value()

        for nth in range(count):
            producer.produce("orders", os.urandom(2000), partition=nth % PARTITIONS, on_delivery=on_delivery)
            producer.produce("profiles", os.urandom(2000), key=f"key-{nth % 20}", partition=0)
        assert producer.flush(TIMEOUT) == 0 and len(self.acknowledged) == before + count

    def delete_oldest_orders(self, below: int) -> None:
        results(self.admin.delete_records([TopicPartition("orders", 0, below)]))
        self.acknowledged = {at: value for at, value in self.acknowledged.items() if at[0] != 0 or at[1] >= below}

    def transactional(self, transactional_id: str) -> Producer:
        producer = Producer(self.alice | {"transactional.id": transactional_id, "transaction.timeout.ms": 900_000})
        producer.init_transactions(TIMEOUT)
        return producer

    def begin(self, producer: Producer, value: str) -> None:
        producer.begin_transaction()
        for partition in range(PARTITIONS):
            producer.produce("payments", value, partition=partition)
        assert producer.flush(TIMEOUT) == 0

    def commit_and_abort(self, label: str) -> None:
        producer = self.transactional("billing")
        self.begin(producer, f"committed {label}")
        producer.commit_transaction(TIMEOUT)
        self.begin(producer, f"aborted {label}")
        producer.abort_transaction(TIMEOUT)

    def join(self, group: str) -> Consumer:
        # Kafka 3.9 has KIP-848 only as a preview, which this client does not use.
        protocol = "classic" if self.cluster.is_kafka_3 else GROUPS[group]
        settings = {"group.id": group, "group.protocol": protocol, "auto.offset.reset": "earliest"}
        consumer = Consumer(self.alice | settings | {"enable.auto.commit": False, "max.poll.interval.ms": 900_000})
        consumer.subscribe(["orders"])
        return consumer

    def consume(self, consumer: Consumer, expected: set[tuple[int, int]]) -> None:
        """Reads exactly the expected records of `orders`, and commits."""
        seen: list[tuple[int, int]] = []

        def has_all() -> bool:
            seen.extend((one.partition(), one.offset()) for one in consumer.consume(5000, 0.2) if not one.error())
            return len(seen) >= len(expected)

        retry_until("the group's records", has_all)
        assert sorted(seen) == sorted(expected), (len(seen), len(expected))
        retry_until("a commit", lambda: consumer.commit(asynchronous=False))

    def consume_in_groups(self, expected: set[tuple[int, int]]) -> None:
        for group in GROUPS:
            consumer = self.join(group)
            self.consume(consumer, expected)
            consumer.close()

    def read(self, topic: str, isolation: str = "read_committed") -> list[tuple[int, int, bytes, bytes]]:
        settings = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True, "check.crcs": True}
        consumer = Consumer(self.alice | settings | {"isolation.level": isolation})
        consumer.assign([TopicPartition(topic, partition, -2) for partition in range(PARTITIONS)])
        records, ended = [], set()

        def is_at_end() -> bool:
            for one in consumer.consume(5000, 0.2):
                if not one.error():
                    records.append((one.partition(), one.offset(), one.key(), one.value()))
                elif one.error().code() == KafkaError._PARTITION_EOF:
                    ended.add(one.partition())
            return len(ended) == PARTITIONS

        retry_until(f"the end of {topic}", is_at_end)
        consumer.close()
        return sorted(records)

    def committed(self, group: str) -> list[int]:
        """Asks through a consumer, because librdkafka's admin client can crash while a coordinator is starting."""
        consumer = Consumer(self.alice | {"group.id": group, "enable.auto.commit": False})
        partitions = [TopicPartition("orders", partition) for partition in range(PARTITIONS)]
        offsets = [one.offset for one in retry_until("a coordinator", lambda: consumer.committed(partitions, 10))]
        consumer.close()
        assert min(offsets) > 0, offsets
        return offsets

    def is_denied(self, topic: str) -> bool:
        errors = []
        producer = Producer(self.alice)
        producer.produce(topic, "x", on_delivery=lambda error, _: errors.append(error and error.code()))
        producer.flush(TIMEOUT)
        return errors == [KafkaError.TOPIC_AUTHORIZATION_FAILED]

    def observe(self) -> dict[str, object]:
        """Everything that must be the same before and after a move."""
        admin, names = self.admin, sorted(self.admin.list_topics(timeout=TIMEOUT).topics)
        configs = admin.describe_configs([ConfigResource(ResourceType.TOPIC, name) for name in TOPICS])
        any_acl = AclBindingFilter(
            ResourceType.ANY, None, ResourcePatternType.ANY, None, None, AclOperation.ANY, AclPermissionType.ANY
        )
        own = ConfigSource.DYNAMIC_TOPIC_CONFIG.value
        offsets = {group: self.committed(group) for group in GROUPS}
        orders = {(partition, offset): value for partition, offset, _, value in self.read("orders")}
        assert orders == self.acknowledged, (len(orders), len(self.acknowledged))
        assert self.is_denied("idle")
        return {
            "cluster id": admin.describe_cluster().result().cluster_id,
            "topics": [
                (topic.name, str(topic.topic_id), [[node.id for node in one.replicas] for one in topic.partitions])
                for topic in results(admin.describe_topics(TopicCollection(names)))
            ],
            "configs": [{key: one.value for key, one in found.items() if one.source == own} for found in results(configs)],
            "ACLs": sorted(map(repr, admin.describe_acls(any_acl).result())),
            "offsets": offsets,
            "orders": orders,
            "committed payments": self.read("payments"),
            "all payments": self.read("payments", "read_uncommitted"),
            "latest profiles": {key: (offset, value) for _, offset, key, value in self.read("profiles")},
        }

    def expect(self, expected: dict[str, object]) -> None:
        for subject, found in self.observe().items():
            assert found == expected[subject], f"{subject}: {str(found)[:1000]} != {str(expected[subject])[:1000]}"

    def payments(self) -> list[str]:
        """The committed values in the first partition of `payments`."""
        return [value.decode() for partition, _, _, value in self.read("payments") if partition == 0]
