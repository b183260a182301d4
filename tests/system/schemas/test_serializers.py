"""Confluent's serializers write Avro, Protobuf and JSON Schema records, and evolve each schema after the leader of
`_schemas` has been killed. New deserializers and `ottla consume --decode` then read everything."""

import json
import time
from collections.abc import Callable
from typing import Any

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    json_format,
    message_factory,
)

from support.cluster import Cluster

RECORDS = 100
FORMATS = ("avro", "protobuf", "json")
# Version 2 adds an optional field. Version 3 changes the type of `id`, which no format allows.
FIELDS = {1: {"id": "int"}, 2: {"id": "int", "note": "text"}, 3: {"id": "text"}}


def new_client(cluster: Cluster) -> SchemaRegistryClient:
    """Knows only the running brokers, because it would retry a dead one for seconds in each request."""
    return SchemaRegistryClient({"url": ",".join(f"http://{address}" for address in cluster.bootstrap.split(","))})


def avro_schema(version: int) -> str:
    types = {"int": {"type": "int"}, "text": {"type": "string", "default": ""}}
    fields = [{"name": name, **types[kind]} for name, kind in FIELDS[version].items()]
    return json.dumps({"type": "record", "name": "Order", "fields": fields})


def json_schema(version: int) -> str:
    properties = {name: {"type": "integer" if kind == "int" else "string"} for name, kind in FIELDS[version].items()}
    return json.dumps({"title": "Order", "type": "object", "properties": properties, "additionalProperties": False})


def message_class(version: int) -> Any:
    field = descriptor_pb2.FieldDescriptorProto
    file = descriptor_pb2.FileDescriptorProto(name="order.proto", package="shop", syntax="proto3")
    file.message_type.add(name="Unused")
    order = file.message_type.add(name="Order")
    for number, (name, kind) in enumerate(FIELDS[version].items(), 1):
        order.field.add(name=name, number=number, label=field.LABEL_OPTIONAL, type=field.TYPE_INT32 if kind == "int" else field.TYPE_STRING)
    added = descriptor_pool.DescriptorPool().AddSerializedFile(file.SerializeToString())
    return message_factory.GetMessageClass(added.message_types_by_name["Order"])


def serializer(cluster: Cluster, topic: str, version: int) -> Callable[[dict[str, Any]], bytes]:
    context, client = SerializationContext(topic, MessageField.VALUE), new_client(cluster)
    if topic == "protobuf":
        order = message_class(version)
        protobuf = ProtobufSerializer(order, client)
        return lambda value: protobuf(order(**value), context)
    other = AvroSerializer(client, avro_schema(version)) if topic == "avro" else JSONSerializer(json_schema(version), client)
    return lambda value: other(value, context)


def deserializer(cluster: Cluster, topic: str) -> Callable[[bytes], dict[str, Any]]:
    context, client = SerializationContext(topic, MessageField.VALUE), new_client(cluster)
    if topic == "protobuf":
        protobuf = ProtobufDeserializer(message_class(2), schema_registry_client=client)
        return lambda payload: json_format.MessageToDict(protobuf(payload, context))
    other = AvroDeserializer(client) if topic == "avro" else JSONDeserializer(None, schema_registry_client=client)
    return lambda payload: other(payload, context)


def orders(version: int) -> list[dict[str, Any]]:
    note = {"note": "gift"} if version == 2 else {}
    return [{"id": version * 1000 + number, **note} for number in range(RECORDS)]


def write(cluster: Cluster, producer: Producer, version: int) -> None:
    failures = []
    for topic in FORMATS:
        started, serialize = time.monotonic(), serializer(cluster, topic, version)
        payloads = [serialize(order) for order in orders(version)]
        print(f"{topic} version {version}: id {int.from_bytes(payloads[0][1:5])} after {time.monotonic() - started:.2f} s")
        for payload in payloads:
            producer.produce(topic, payload, on_delivery=lambda error, _: failures.append(error))
    assert producer.flush(60) == 0 and not any(failures), failures


@pytest.mark.filterwarnings("ignore:alter_configs has been deprecated")
def test_schemas_evolve_after_the_loss_of_their_leader(cluster: Cluster) -> None:
    for topic in FORMATS:
        cluster.ottla("topics", "create", topic, "-p", "1", "-r", "3", "--config", "confluent.value.schema.validation=true")
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "log_level": 0})
    # Neither a Metadata request nor an AlterConfigs request that omits the key may take the topic from the registry.
    assert producer.list_topics("_schemas", 30).topics["_schemas"].error
    write(cluster, producer, 1)
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    for altered in admin.alter_configs([ConfigResource("topic", "_schemas", {"cleanup.policy": "compact"})]).values():
        altered.result()
    leader = producer.list_topics("_schemas").topics["_schemas"].partitions[0].leader
    cluster.kill(leader)
    print(f"killed broker {leader}, the leader of _schemas")
    write(cluster, producer, 2)
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "check", "log_level": 0})
    for topic in FORMATS:
        with pytest.raises(SchemaRegistryError) as rejection:
            serializer(cluster, topic, 3)({"id": "x"})
        assert rejection.value.http_status_code == 409
        consumer.assign([TopicPartition(topic, 0, 0)])
        deserialize, expected = deserializer(cluster, topic), orders(1) + orders(2)
        assert [deserialize(record.value()) for record in consumer.consume(2 * RECORDS, 60)] == expected
        lines = cluster.ottla("consume", topic, "-o", "beginning", "--exit", "--decode").stdout.splitlines()
        assert [json.loads(line) for line in lines] == expected
        print(f"{topic}: the deserializer and ottla consume read all {len(expected)} records")
    consumer.close()
