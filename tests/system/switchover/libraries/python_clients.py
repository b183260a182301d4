"""The program of default_clients.py for librdkafka, kafka-python and aiokafka."""

import asyncio
import functools
import logging
import os
import ssl
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Any

import aiokafka
import confluent_kafka
import kafka

given = dict(word.split("=", 1) for word in sys.argv[1:])


def report(*words: object) -> None:
    os.write(1, f"{' '.join(map(str, words)).replace('\n', ' ')}\n".encode())


def delivered(topic: str, number: str, error: object) -> None:
    report(*(("failed", topic, repr(error)) if error else ("acked", topic, number)))


def records_to_send() -> Iterator[list[str]]:
    return (line.split() for line in sys.stdin)


def start_consumers(consume: Callable[[str], None]) -> None:
    def run(topic: str) -> None:
        try:
            consume(topic)
        except Exception as error:
            report("failed", topic, "consumer:", repr(error))
            raise

    for topic in given["read"].split(","):
        threading.Thread(target=run, args=(topic,), daemon=True).start()


def run_librdkafka() -> None:
    common = {"bootstrap.servers": given["bootstrap"]}
    if "ca" in given:
        common |= {"security.protocol": "SASL_SSL", "ssl.ca.location": given["ca"], "sasl.mechanism": given["mechanism"]}
        common |= {"sasl.username": given["user"], "sasl.password": given["secret"]}

    def consume(topic: str) -> None:
        consumer = confluent_kafka.Consumer(common | {"group.id": topic, "auto.offset.reset": "earliest"})
        consumer.subscribe([topic])
        while record := consumer.poll():
            if record.error():
                raise confluent_kafka.KafkaException(record.error())
            report("read", topic, record.value().decode())

    @functools.cache
    def producer_of(_topic: str) -> confluent_kafka.Producer:
        def deliver() -> None:
            while True:
                producer.poll(1)

        producer = confluent_kafka.Producer(common)
        threading.Thread(target=deliver, daemon=True).start()
        return producer

    def on_delivery(error: object, record: Any) -> None:
        delivered(record.topic(), record.value().decode(), error)

    start_consumers(consume)
    for topic, number in records_to_send():
        producer_of(topic).produce(topic, number, number, on_delivery=on_delivery)


def python_settings() -> dict[str, Any]:
    """kafka-python and aiokafka have the same names."""
    common: dict[str, Any] = {"bootstrap_servers": given["bootstrap"]}
    if "ca" in given:
        common |= {"security_protocol": "SASL_SSL", "ssl_context": ssl.create_default_context(cafile=given["ca"])}
        common |= {"sasl_mechanism": given["mechanism"], "sasl_plain_username": given["user"], "sasl_plain_password": given["secret"]}
    return common


def run_kafka_python() -> None:
    def consume(topic: str) -> None:
        for record in kafka.KafkaConsumer(topic, group_id=topic, auto_offset_reset="earliest", **python_settings()):
            report("read", topic, record.value.decode())

    producer_of = functools.cache(lambda _topic: kafka.KafkaProducer(**python_settings()))
    start_consumers(consume)
    for topic, number in records_to_send():
        sent = producer_of(topic).send(topic, number.encode(), number.encode())
        sent.add_callback(lambda _, topic=topic, number=number: delivered(topic, number, None))
        sent.add_errback(functools.partial(delivered, topic, number))


async def run_aiokafka() -> None:
    async def consume(topic: str) -> None:
        async with aiokafka.AIOKafkaConsumer(topic, group_id=topic, auto_offset_reset="earliest", **python_settings()) as consumer:
            async for record in consumer:
                report("read", topic, record.value.decode())

    async def send(topic: str, number: str) -> None:
        try:
            await producers[topic].send_and_wait(topic, number.encode(), number.encode())
            delivered(topic, number, None)
        except aiokafka.errors.KafkaError as error:
            delivered(topic, number, error)

    start_consumers(lambda topic: asyncio.run(consume(topic)))
    producers: dict[str, aiokafka.AIOKafkaProducer] = {}
    records = records_to_send()
    async with asyncio.TaskGroup() as tasks:
        while record := await asyncio.to_thread(next, records, None):
            topic, number = record
            if topic not in producers:
                producers[topic] = aiokafka.AIOKafkaProducer(**python_settings())
                await producers[topic].start()
            tasks.create_task(send(topic, number))


logging.basicConfig(level=logging.INFO, format="%(asctime)s %(name)s %(message)s")
{"librdkafka": run_librdkafka, "kafka-python": run_kafka_python, "aiokafka": lambda: asyncio.run(run_aiokafka())}[given["library"]]()
