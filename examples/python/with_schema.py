"""Produces an Avro record, whose schema the serializer registers, and consumes it."""

import os

from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

SCHEMA = """{"type": "record", "name": "Payment", "fields": [
    {"name": "id", "type": "long"}, {"name": "currency", "type": "string"}]}"""

servers = os.environ.get("OTTLA_BOOTSTRAP_SERVER", "localhost:9092")
# Every broker is also a schema registry.
registry = SchemaRegistryClient({"url": "http://" + servers.split(",")[0]})
context = SerializationContext("payments", MessageField.VALUE)

producer = Producer({"bootstrap.servers": servers})
producer.produce("payments", value=AvroSerializer(registry, SCHEMA)({"id": 1, "currency": "EUR"}, context))
producer.flush()

consumer = Consumer({"bootstrap.servers": servers, "group.id": "schema-example", "auto.offset.reset": "earliest"})
consumer.subscribe(["payments"])
for record in consumer.consume(num_messages=1):
    if record.error():
        raise KafkaException(record.error())
    print(AvroDeserializer(registry)(record.value(), context))
consumer.close()
