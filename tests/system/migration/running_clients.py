"""librdkafka clients that stay open while their cluster is replaced."""

import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

from migration.clients import PARTITIONS
from support.waiting import TIMEOUT

TOPIC = "librdkafka"
FIRST_ROUND_AFTER_MOVE = "on Ottla"


def send(producer: Producer, label: str) -> list[str]:
    values, errors = [f"{label} {partition}" for partition in range(PARTITIONS)], []
    for partition, value in enumerate(values):
        producer.produce(TOPIC, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(TIMEOUT) == 0 and not any(errors), errors
    return values


def expect(consumer: Consumer, expected: list[str]) -> None:
    """Reads exactly these values, and commits."""
    found, deadline = [], time.monotonic() + TIMEOUT
    while len(found) < len(expected) and time.monotonic() < deadline:
        if (message := consumer.poll(0.2)) is not None:
            assert message.error() is None, message.error()
            found.append(message.value().decode())
    assert sorted(found) == sorted(expected), found
    consumer.commit(asynchronous=False)


class RunningClients:
    """An idempotent producer, a transactional producer, and a consumer of each group protocol."""

    def __init__(self, bootstrap: str) -> None:
        common = {"bootstrap.servers": bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 500}
        self.idempotent = Producer(common | {"enable.idempotence": True, "compression.type": "zstd"})
        self.transactional = Producer(common | {"transactional.id": TOPIC})
        self.transactional.init_transactions(TIMEOUT)
        reading = common | {"auto.offset.reset": "earliest", "enable.auto.commit": False}
        self.consumers = [
            Consumer(reading | {"group.id": f"{TOPIC}-{protocol}", "group.protocol": protocol})
            for protocol in ("classic", "consumer")
        ]
        for consumer in self.consumers:
            consumer.subscribe([TOPIC])

    def run_round(self, label: str) -> None:
        """Writes with both producers. Each consumer must read the committed records and nothing else, and commit them."""
        expected = send(self.idempotent, f"idempotent {label}")
        self.transactional.begin_transaction()
        send(self.transactional, f"aborted {label}")
        self.transactional.abort_transaction(TIMEOUT)
        self.transactional.begin_transaction()
        expected += send(self.transactional, f"committed {label}")
        self.transactional.commit_transaction(TIMEOUT)
        for consumer in self.consumers:
            try:
                expect(consumer, expected)
            except KafkaException as error:
                if label != FIRST_ROUND_AFTER_MOVE or error.args[0].code() != KafkaError.UNKNOWN_MEMBER_ID:
                    raise
                # A link copies no members, and a consumer can fetch before a heartbeat tells it to join again.
                # It must then read the same records from the copied offsets.
                print("a librdkafka consumer joins again after a failed commit", flush=True)
                expect(consumer, expected)
