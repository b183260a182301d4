"""Produces a record, and consumes it in a group."""

import os

from confluent_kafka import Consumer, KafkaException, Producer

servers = os.environ.get("OTTLA_BOOTSTRAP_SERVER", "localhost:9092")

producer = Producer({"bootstrap.servers": servers})
producer.produce("python-greetings", value="hello from Python")
producer.flush()

consumer = Consumer({"bootstrap.servers": servers, "group.id": "python-example", "auto.offset.reset": "earliest"})
consumer.subscribe(["python-greetings"])
for record in consumer.consume(num_messages=1):
    if record.error():
        raise KafkaException(record.error())
    print((record.value() or b"").decode())
consumer.close()
