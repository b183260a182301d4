"""An order in three formats and two versions, with the columns that a table must have for it.

Version 2 renames, widens and adds fields, at the top and in nested types, as far as its format allows.
"""

import datetime
import decimal
import json

from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format, timestamp_pb2

START = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
STATES = ["NEW", "PAID"]


def order(number, version):
    """The fields that all formats have, under their names in version 2. Its numbers do not fit the types of version 1."""
    is_new = version == 2
    return {
        "id": number,
        "units": number + is_new * 2**40,
        "price": number + (0.1 if is_new else 0.5),
        "customer": f"Zoë {number % 7}",
        "state": STATES[number % 2],
        "created": START + datetime.timedelta(milliseconds=1001 * number),
        "address": {"town": f"town {number % 3}"} | ({"zip": f"{number:05}"} if is_new else {}),
        "items": [{"sku": f"sku {n}", "quantity": n + 1 + is_new * 2**33} | ({"gift": True} if is_new else {}) for n in range(number % 3)],
        "labels": {f"label {n}": n for n in range(number % 4)},
    } | ({"coupon": f"coupon {number}"} if is_new else {})


def with_old_names(fields):
    renamed = {"client": fields["customer"], "address": {"city": fields["address"]["town"]}}
    return {name: value for name, value in fields.items() if name != "customer"} | renamed


def avro(registry, version):
    is_new = version == 2

    def field(name, kind, old_name=None):
        if old_name and is_new:
            return {"name": name, "type": kind, "aliases": [old_name]}
        return {"name": old_name or name, "type": kind}

    def added(name, kind):
        return [{"name": name, "type": ["null", kind], "default": None}] * is_new

    def record(name, *fields):
        return {"type": "record", "name": name, "fields": fields}

    integer = "long" if is_new else "int"
    schema = record(
        "Order",
        field("id", "long"),
        field("units", integer),
        field("price", "double" if is_new else "float"),
        field("customer", "string", "client"),
        field("state", {"type": "enum", "name": "State", "symbols": STATES}),
        field("created", {"type": "long", "logicalType": "timestamp-millis"}),
        field("address", record("Address", field("town", "string", "city"), *added("zip", "string"))),
        field("items", {"type": "array", "items": record("Item", field("sku", "string"), field("quantity", integer), *added("gift", "boolean"))}),
        field("labels", {"type": "map", "values": "long"}),
        field("total", {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}),
        field("due", {"type": "int", "logicalType": "date"}),
        field("signature", ["null", "bytes"]),
        *added("coupon", "string"),
    )
    serialize = AvroSerializer(registry, json.dumps(schema))

    def encode(number, context):
        columns = order(number, version) | {
            "total": decimal.Decimal(number - 20) / 4,
            "due": START.date() + datetime.timedelta(days=number),
            "signature": bytes([255, number % 256]) if number % 2 else None,
        }
        return serialize(columns if is_new else with_old_names(columns), context), columns

    return encode


def protobuf(registry, version):
    is_new = version == 2

    def field(number, name, kind, label="OPTIONAL"):
        typed = f'type_name: "{kind}"' if kind.startswith(".") else f"type: TYPE_{kind}"
        typed += f" type: TYPE_{'ENUM' if kind == '.State' else 'MESSAGE'}" * kind.startswith(".")
        return f'field {{ number: {number} name: "{name}" {typed} label: LABEL_{label} }}'

    integer = "INT64" if is_new else "INT32"
    text = f"""
        name: "order.proto" syntax: "proto3" dependency: "google/protobuf/timestamp.proto"
        enum_type {{ name: "State" value {{ name: "NEW" number: 0 }} value {{ name: "PAID" number: 1 }} }}
        message_type {{ name: "Address" {field(1, "town" if is_new else "city", "STRING")} {field(2, "zip", "STRING") * is_new} }}
        message_type {{ name: "Item" {field(1, "sku", "STRING")} {field(2, "quantity", integer)} {field(3, "gift", "BOOL") * is_new} }}
        message_type {{
            name: "Order"
            nested_type {{ name: "LabelsEntry" {field(1, "key", "STRING")} {field(2, "value", "INT64")} options {{ map_entry: true }} }}
            {field(1, "id", "INT64")} {field(2, "units", integer)} {field(3, "price", "DOUBLE")}
            {field(4, "customer" if is_new else "client", "STRING")} {field(5, "state", ".State")}
            {field(6, "created", ".google.protobuf.Timestamp")} {field(7, "address", ".Address")}
            {field(8, "items", ".Item", "REPEATED")} {field(9, "labels", ".Order.LabelsEntry", "REPEATED")}
            {field(10, "serial", "UINT64")} {field(11, "coupon", "STRING") * is_new}
        }}"""
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    file = pool.AddSerializedFile(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()).SerializeToString())
    message = message_factory.GetMessageClass(file.message_types_by_name["Order"])
    serialize = ProtobufSerializer(message, registry)

    def encode(number, context):
        columns = order(number, version)
        fields = (columns if is_new else with_old_names(columns)) | {"serial": 2**64 - 1 - number}
        return serialize(message(**fields), context), columns | {"serial": decimal.Decimal(fields["serial"])}

    return encode


def json_schema(registry, version):
    """JSON Schema cannot rename a field, and has one type of integer."""

    def closed(added=None, **properties):
        properties |= added if version == 2 else {}
        return {"type": "object", "properties": properties, "additionalProperties": False}

    text, integer = {"type": "string"}, {"type": "integer"}
    schema = closed(
        {"coupon": text},
        id=integer,
        units=integer,
        price={"type": "number"},
        customer=text,
        state={"type": "string", "enum": STATES},
        created={"type": "string", "format": "date-time"},
        address=closed({"zip": text}, town=text),
        items={"type": "array", "items": closed({"gift": {"type": "boolean"}}, sku=text, quantity=integer)},
        labels={"type": "object", "additionalProperties": integer},
    )
    serialize = JSONSerializer(json.dumps({"title": "Order"} | schema), registry)

    def encode(number, context):
        columns = order(number, version)
        return serialize(columns | {"created": columns["created"].isoformat()}, context), columns

    return encode


FORMATS = {"avro": avro, "protobuf": protobuf, "json": json_schema}


class Orders:
    """Writes orders to a topic, and remembers the columns of each value."""

    def __init__(self, registry, topic, format_name):
        self.topic = topic
        self.columns = {}
        self.count = 0
        self._encoders = {version: FORMATS[format_name](registry, version) for version in (1, 2)}

    def write(self, producer, version, count, keys=None):
        """Every tenth record is a tombstone. Of twenty, one is cut off, one has an unknown schema id, and one has no id.

        With `keys`, a number, the keys repeat, and each record has one.
        """
        for number in range(self.count, self.count + count):
            self.count += 1
            value, columns = self._encoders[version](number, SerializationContext(self.topic, MessageField.VALUE))
            self.columns[value] = columns
            bad = {3: value[:-1], 6: b"\0\0\1\0\0" + value[5:], 13: b"\xffnot an order", 9: None, 19: None}
            headers = [("source", b"web"), ("trace", None), ("source", b"\xfe")][: number % 4]
            key = f"order {number % keys if keys else number}".encode() if keys or number % 5 else None
            producer.produce(self.topic, bad.get(number % 20, value), key, partition=number % 3, headers=headers)
