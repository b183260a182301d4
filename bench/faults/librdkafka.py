"""Producers and consumers on librdkafka. clients.py describes the input and the output."""

import itertools
import os
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

PARTITIONS = 3


def report(client: str, event: str) -> None:
    # A single write keeps the lines of different threads apart.
    os.write(sys.stdout.fileno(), f"{client} {event}\n".encode())


def report_record(client: str, error: KafkaError | None, message: Message) -> None:
    report(client, f"error {error.name()}" if error else f"record {message.partition()} {int(message.value() or 0)}")


def produce(client: str, topic: str, settings: dict[str, str]) -> None:
    def delivered(error: KafkaError | None, message: Message) -> None:
        report_record(client, error, message)

    producer = Producer({**settings})
    for number in itertools.count():
        for partition in range(PARTITIONS):
            producer.produce(topic, str(number).encode(), partition=partition, on_delivery=delivered)
        next_send = time.monotonic() + 0.5
        while (remaining := next_send - time.monotonic()) > 0.001:
            producer.poll(remaining)


def consume(client: str, topic: str, settings: dict[str, str]) -> None:
    def committed(error: KafkaError | None, partitions: list[TopicPartition]) -> None:
        error = error or next((partition.error for partition in partitions if partition.error), None)
        if not error:
            report(client, "committed")
        elif error.code() != KafkaError._NO_OFFSET:
            report(client, f"error commit {error.name()}")

    consumer = Consumer({**settings, "on_commit": committed})
    consumer.subscribe([topic], on_assign=lambda *_: report(client, "assigned"))
    next_commit = 0.0
    while True:
        if (message := consumer.poll(0.5)) is not None:
            report_record(client, message.error(), message)
            if time.monotonic() >= next_commit:
                consumer.commit(asynchronous=True)
                next_commit = time.monotonic() + 1


def main() -> None:
    for line in sys.stdin:
        client, role, topic, *pairs = line.split()
        arguments = (client, topic, dict(pair.split("=", 1) for pair in pairs))
        threading.Thread(target=produce if role == "producer" else consume, args=arguments, daemon=True).start()


if __name__ == "__main__":
    main()
