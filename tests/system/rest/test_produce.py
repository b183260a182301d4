"""Records that are produced over HTTP have the bytes that stock clients expect, and the reverse."""

import base64
import http.client
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from decimal import Decimal

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, message_factory

from support.waiting import TIMEOUT, wait_for

PROTO_FILE = descriptor_pb2.FileDescriptorProto(name="place.proto", syntax="proto3")
PROTO_FILE.message_type.add(name="Place").field.add(name="zip_code", number=1, label="LABEL_OPTIONAL", type="TYPE_INT64")
Place = message_factory.GetMessages([PROTO_FILE])["Place"]
DECIMAL = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
FIELDS = [{"name": "note", "type": ["null", "string"]}, {"name": "total", "type": DECIMAL}]
SCHEMAS = {
    "avro": json.dumps({"type": "record", "name": "Order", "fields": FIELDS}),
    "protobuf": 'syntax = "proto3"; message Place { int64 zip_code = 1; }',
    "jsonschema": json.dumps({"title": "Order", "type": "object", "properties": {"id": {"type": "integer"}}}),
}
# Each format's value in the API, and in Python.
VALUES = {
    "binary": ("AP8=", b"\x00\xff"),
    "json": ({"name": "Zoë"}, {"name": "Zoë"}),
    "avro": ({"note": {"string": "gift"}, "total": "\x01\x9a"}, {"note": "gift", "total": Decimal("4.10")}),
    "protobuf": ({"zipCode": "11000"}, Place(zip_code=11000)),
    "jsonschema": ({"id": 7}, {"id": 7}),
}
ADMIN_HEADER = {"Authorization": "Basic " + base64.b64encode(b"admin:secret").decode()}


def stock_codec(embedded, rest):
    registry = SchemaRegistryClient({"url": f"http://{rest.addresses[0]}", "basic.auth.user.info": "admin:secret"})
    if embedded == "avro":
        return AvroSerializer(registry, SCHEMAS[embedded]), AvroDeserializer(registry)
    if embedded == "protobuf":
        return ProtobufSerializer(Place, registry), ProtobufDeserializer(Place, schema_registry_client=registry)
    if embedded == "jsonschema":
        return JSONSerializer(SCHEMAS[embedded], registry), JSONDeserializer(None, schema_registry_client=registry)
    if embedded == "json":
        return lambda value, _: json.dumps(value), lambda payload, _: json.loads(payload)
    return lambda value, _: value, lambda payload, _: payload


def read(kafka, topic, count):
    with closing(Consumer({**kafka, "group.id": "unused", "enable.auto.commit": False, "fetch.wait.max.ms": 10})) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        return consumer.consume(count, TIMEOUT)


def produce_v3(rest, topic, body):
    response = rest.send("POST", f"/v3/clusters/any/topics/{topic}/records", body, headers={"Content-Type": "application/json"})
    assert response.status_code == 200
    return [json.loads(line) for line in response.content.splitlines()]


@pytest.mark.parametrize("embedded", VALUES)
def test_stock_clients_and_the_api_read_each_other(rest, kafka, topic, embedded):
    (value, native), (serialize, deserialize) = VALUES[embedded], stock_codec(embedded, rest)
    path, records = f"/topics/{topic}/partitions/0", [{"value": value}]
    first = rest.call("POST", path, {"value_schema": SCHEMAS.get(embedded), "records": records}, embedded)
    assert first["offsets"] == [{"partition": 0, "offset": 0, "error_code": None, "error": None}]
    rest.call("POST", path, {"value_schema_id": first["value_schema_id"], "records": records}, embedded)
    choices = [{"type": embedded.upper(), "schema": SCHEMAS.get(embedded)}]
    if embedded in SCHEMAS:
        choices += [{"schema_id": first["value_schema_id"]}, {"schema_version": 1}, {}]
        assert f"{topic}-value" in rest.call("GET", f"/schemas/ids/{first['value_schema_id']}?includeSubjects=True")["subjects"]
    reports = produce_v3(rest, topic, "".join(json.dumps({"partition_id": 0, "value": {**choice, "data": value}}) for choice in choices))
    assert [report["value"]["type"] for report in reports] == [embedded.upper()] * len(choices)
    count, context = 2 + len(choices), SerializationContext(topic, MessageField.VALUE)
    assert [deserialize(message.value(), context) for message in read(kafka, topic, count)] == [native] * count

    producer = Producer(kafka)
    producer.list_topics(topic, TIMEOUT)
    producer.produce(topic, serialize(native, context), partition=0)
    assert producer.flush(TIMEOUT) == 0
    assert rest.values(rest.subscribe(topic, {"format": embedded})) == [value] * (count + 1)


def test_json_keeps_quotes_digits_nulls_and_headers(rest, kafka, topic):
    body = '\ufeff{"records": [{"key": "\\u0061 \\/", "value": {"z": 1.10,\r\n "a": 12345678901234567890123}}, {"key": 1, "value": null, '
    body += '"headers": [{"key": "h", "value": "dg=="}]}]}'
    rest.call("POST", f"/topics/{topic}/partitions/0/?x=1", body.encode(), headers={"Content-Type": "application/vnd.kafka.json.v1+json"})
    stored = [(message.key(), message.value(), message.headers()) for message in read(kafka, topic, 2)]
    assert stored == [(b'"a /"', b'{"z":1.10,"a":12345678901234567890123}', None), (b"1", None, [("h", b"v")])]
    response = rest.send("GET", f"{rest.subscribe(topic)}/records?timeout=60000")
    assert stored[0][1] in response.content
    assert response.json()[1]["headers"] == [{"key": "h", "value": "dg=="}]


def test_a_request_with_an_invalid_record_writes_nothing(rest, topic):
    good = {"value": "AA==", "partition": 0}
    for embedded, body, code in [
        ("binary", {"records": [good, {"value": "not Base64"}]}, 400),
        ("json", {"records": [good, {"valeu": 1}]}, 422),
        ("json", {"records": [good, {"value": 1, "partition": 2}]}, 40402),
        ("json", {"records": [good, {"value": "x" * 1_100_000}]}, 413),
        ("json", {"records": [{}] * 100_001}, 422),
        ("json", '{"records": [{"value": ' + "[" * 100_000, 400),
        ("xml", {"records": [good]}, 415),
        ("avro", {"records": [{"key": 1}]}, 42201),
        ("avro", {"records": [good]}, 42202),
        ("avro", {"value_schema": '"string"', "records": [good, {"value": 1}]}, 42203),
        ("avro", {"value_schema_id": 9999, "records": [good]}, 42205),
    ]:
        assert rest.error("POST", f"/topics/{topic}", body, embedded) == code
    assert rest.error("POST", "/topics/missing", {"records": [good]}) == 40401
    assert rest.call("GET", f"/topics/{topic}/partitions/0/offsets") == {"beginning_offset": 0, "end_offset": 0}


def test_a_partial_write_is_not_a_success(rest, command, topic):
    command(f"configs alter --topic {topic} --set confluent.value.schema.validation=true")
    wait_for("the configuration", lambda: all(rest.call("GET", f"/topics/{topic}")["configs"]["confluent.value.schema.validation"] == "true" for _ in rest.addresses))
    assert [report["error_code"] for report in produce_v3(rest, topic, '{"value": {"type": "JSON", "data": 1}} {}')] == [422, 503]
    response = rest.send("POST", f"/topics/{topic}", {"records": [{"value": 1, "partition": 1}, {"value": None, "partition": 0}]})
    assert response.status_code == 422
    assert [(offset["offset"], offset["error_code"]) for offset in response.json()["offsets"]] == [(None, 1), (0, None)]


def test_concurrent_requests_get_their_own_encodings(rest, topic):
    def send(value):
        return rest.send("POST", f"/topics/{topic}/partitions/0", {"value_schema": '"int"', "records": [{"value": value}] * 2}, "avro")

    assert send(-1).ok
    values = [number if number % 5 else "text" for number in range(40)]
    with ThreadPoolExecutor(20) as threads:
        responses = list(threads.map(send, values))
    stored = rest.values(rest.subscribe(topic, {"format": "avro"}))
    assert [stored[response.json()["offsets"][1]["offset"]] if response.ok else "text" for response in responses] == values


def test_a_deleted_inline_schema_is_registered_again(rest, topic):
    for _ in range(2):
        for _ in rest.addresses:
            rest.send("GET", "/subjects")
        for _ in rest.addresses:
            rest.call("POST", f"/topics/{topic}", {"key_schema": '"int"', "records": [{"key": 1}]}, "avro")
        assert len(rest.call("DELETE", f"/subjects/{topic}-key")) == 1


@pytest.mark.parametrize("sent", [0, 17 << 20])
def test_an_oversized_request_is_refused_before_or_after_its_body(rest, topic, sent):
    with closing(http.client.HTTPConnection(rest.addresses[0], timeout=TIMEOUT)) as connection:
        connection.request("POST", f"/topics/{topic}", b" " * sent, {**ADMIN_HEADER, "Content-Length": str(17 << 20)})
        assert connection.getresponse().status == 413


def test_v3_reports_each_record_while_the_request_is_open(rest, topic):
    with closing(http.client.HTTPConnection(rest.addresses[0], timeout=TIMEOUT)) as connection:
        connection.request("POST", f"/kafka/v3/clusters/any/topics/{topic}/records", headers={**ADMIN_HEADER, "Transfer-Encoding": "chunked"})
        response = connection.getresponse()

        def report(*chunks):
            for chunk in chunks:
                connection.send(b"%x\r\n%s\r\n" % (len(chunk), chunk))
            return json.loads(response.readline())

        assert report(b'{"partition_id": 1, "timestamp": "2026-01-31T13:00:00.25+01:00", "key": {"type": "STRING", "data": "}', b'"}}') == {
            "error_code": 200,
            "cluster_id": rest.call("GET", "/v3/clusters")["data"][0]["cluster_id"],
            "topic_name": topic,
            "partition_id": 1,
            "offset": 0,
            "timestamp": "2026-01-31T12:00:00.250Z",
            "key": {"type": "STRING", "size": 1},
        }
        assert report(b'{"value": {"type": "BINARY", "data": 1}}')["error_code"] == 400
        assert report(b'{"partition_id": 9}')["error_code"] == 40402
        assert report(b'{"value": {"type": "JSON", "data": "', b"x" * 500_000, b'"}}')["value"]["size"] == 500_002
        assert "middle of a JSON object" in report(b"{", b"")["message"]


def test_v3_keeps_the_order_of_many_records(rest, topic):
    reports = produce_v3(rest, topic, '{"partition_id": 0}\n{"partition_id": 9}\n' * 1200 + "[")
    assert [report.get("offset") for report in reports] == [offset for number in range(1200) for offset in (number, None)] + [None]


def test_metadata(rest, topic):
    assert rest.call("GET", "/brokers") == {"brokers": [1, 2]}
    assert topic in rest.call("GET", f"/topics/?topic={topic}")
    described, partition = rest.call("GET", f"/topics/{topic}"), rest.call("GET", f"/topics/{topic}/partitions/1")
    assert described["configs"]["cleanup.policy"] == "delete"
    assert described["partitions"] == rest.call("GET", f"/topics/{topic}/partitions")
    assert partition["replicas"] == [{"broker": partition["leader"], "leader": True, "in_sync": True}]
    assert [rest.error("GET", path) for path in ("/topics/missing", f"/topics/{topic}/partitions/-1")] == [40401, 40402]
