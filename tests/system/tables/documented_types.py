"""A field for each entry of the manual's list of types, in each format that has it."""

import io
import json
import struct
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any, NamedTuple

import fastavro
from confluent_kafka.schema_registry import Schema
from confluent_kafka.schema_registry.confluent.types import decimal_pb2
from google.protobuf import any_pb2, struct_pb2, timestamp_pb2, wrappers_pb2
from google.type import date_pb2, timeofday_pb2

from support.waiting import TIMEOUT


class Field(NamedTuple):
    schema: Any
    written: Any
    column_type: str
    read: Any


DAY, DAYS = date(2026, 3, 1), 20_513
MOMENT, MICROS = datetime(2026, 3, 1, 8, 0, 0, 123_456, UTC), 1_772_352_000_123_456
MILLI_MOMENT, MILLIS = MOMENT.replace(microsecond=123_000), MICROS // 1000
TIME, TIME_MILLIS = "09:30:00.250000", 34_200_250
UUID = "30313233-3435-3637-3839-616263646566"
CONNECT, DEBEZIUM = "org.apache.kafka.connect.data.", "io.debezium.time."


def unchanged(schema, value, column_type):
    return Field(schema, value, column_type, value)


def logical(base, name, /, **attributes):
    return {"type": base, "logicalType": name, **attributes}


def record(name, /, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


def properties(**types):
    return {"type": "object", "properties": {name: {"type": kind} for name, kind in types.items()}}


NAMED = {
    CONNECT + "Date": Field("int", DAYS, "date", DAY),
    CONNECT + "Time": Field("int", TIME_MILLIS, "string", TIME),
    CONNECT + "Timestamp": Field("long", MILLIS, "timestamptz", MILLI_MOMENT),
    DEBEZIUM + "Date": Field("int", DAYS, "date", DAY),
    DEBEZIUM + "IsoDate": Field("string", "2026-03-01Z", "date", DAY),
    DEBEZIUM + "Time": Field("int", TIME_MILLIS, "string", TIME),
    DEBEZIUM + "MicroTime": Field("long", TIME_MILLIS * 10**3, "string", TIME),
    DEBEZIUM + "NanoTime": Field("long", TIME_MILLIS * 10**6, "string", TIME),
    DEBEZIUM + "Timestamp": Field("long", MILLIS, "timestamp", MILLI_MOMENT),
    DEBEZIUM + "MicroTimestamp": Field("long", MICROS, "timestamp", MOMENT),
    DEBEZIUM + "NanoTimestamp": Field("long", MICROS * 1000 + 789, "timestamp", MOMENT),
    DEBEZIUM + "IsoTimestamp": Field("string", "2026-03-01T08:00:00.123456Z", "timestamp", MOMENT),
    DEBEZIUM + "ZonedTimestamp": Field("string", "2026-03-01T09:00:00.123456+01:00", "timestamptz", MOMENT),
    DEBEZIUM + "ZonedTime": unchanged("string", "09:30:00Z", "string"),
    DEBEZIUM + "IsoTime": unchanged("string", "09:30:00Z", "string"),
    DEBEZIUM + "MicroDuration": unchanged("long", 90_000_000, "long"),
}
VARIABLE_SCALE = "io.debezium.data.VariableScaleDecimal"


def named_fields(schema_of):
    return {"_".join(name.lower().split(".")[-3:]): field._replace(schema=schema_of(name, field.schema)) for name, field in NAMED.items()}


AVRO = {
    "boolean": unchanged("boolean", True, "boolean"),
    "int": unchanged("int", -(2**31), "int"),
    "long": unchanged("long", 2**63 - 1, "long"),
    "float": unchanged("float", -1.5, "float"),
    "double": unchanged("double", 0.1, "double"),
    "zero": unchanged("double", 0.0, "double"),
    "string": unchanged("string", "Zoë 😀", "string"),
    "bytes": unchanged("bytes", b"\0\xff", "binary"),
    "fixed": unchanged({"type": "fixed", "name": "Hash", "size": 2}, b"\xfe\1", "binary"),
    "record": Field(record("Shop", opens=logical("int", "time-millis")), {"opens": TIME_MILLIS}, "struct", {"opens": TIME}),
    "list": unchanged({"type": "array", "items": ["null", "double"]}, [1.5, None], "list"),
    "map": unchanged({"type": "map", "values": "long"}, {"a": 1, "b": 2}, "map"),
    "enum": unchanged({"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}, "PAID", "string"),
    "uuid": unchanged(logical("string", "uuid"), UUID, "string"),
    "fixed_uuid": Field(logical("fixed", "uuid", name="Id", size=16), b"0123456789abcdef", "string", UUID),
    "decimal_9": unchanged(logical("bytes", "decimal", precision=9, scale=2), Decimal("-9999999.99"), "decimal(9, 2)"),
    "decimal_18": unchanged(logical("fixed", "decimal", name="Sum", size=8, precision=18, scale=4), Decimal("-0.0001"), "decimal(18, 4)"),
    "decimal_38": unchanged(logical("bytes", "decimal", precision=38, scale=1), Decimal("9" * 37 + ".8"), "decimal(38, 1)"),
    "decimal_64": unchanged(logical("bytes", "decimal", precision=64, scale=2), Decimal("3.50"), "decimal(38, 2)"),
    "scale_30": unchanged(logical("bytes", "decimal", precision=65, scale=30), Decimal("1.25"), "decimal(38, 18)"),
    "variable_scale": Field(
        record(VARIABLE_SCALE, scale="int", value="bytes") | {"connect.name": VARIABLE_SCALE},
        {"scale": 1, "value": bytes([125])},
        "decimal(38, 18)",
        Decimal("12.5"),
    ),
    "date": Field(logical("int", "date"), DAYS, "date", DAY),
    "first_date": unchanged(logical("int", "date"), date.min, "date"),
    "last_date": unchanged(logical("int", "date"), date.max, "date"),
    "time_millis": Field(logical("int", "time-millis"), TIME_MILLIS, "string", TIME),
    "time_micros": Field(logical("long", "time-micros"), 86_399_999_999, "string", "23:59:59.999999"),
    "timestamp_millis": Field(logical("long", "timestamp-millis"), MILLIS, "timestamptz", MILLI_MOMENT),
    "timestamp_micros": Field(logical("long", "timestamp-micros"), MICROS, "timestamptz", MOMENT),
    "timestamp_nanos": Field(logical("long", "timestamp-nanos"), MICROS * 1000 + 789, "timestamptz", MOMENT),
    "last_timestamp": unchanged(logical("long", "timestamp-micros"), datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC), "timestamptz"),
    "local_millis": Field(logical("long", "local-timestamp-millis"), MILLIS, "timestamp", MILLI_MOMENT),
    "local_micros": Field(logical("long", "local-timestamp-micros"), MICROS, "timestamp", MOMENT),
    "optional": unchanged(["null", "string"], "", "string"),
    "union": Field(["null", "int", "string"], 7, "struct", {"int": 7}),
    "recursive": Field(record("Link", next=["null", "Link"]), {"next": {"next": None}}, "string", '{"next":{"next":null}}'),
} | named_fields(lambda name, base: {"type": base, "connect.name": name})

JSON = {
    "boolean": unchanged({"type": "boolean"}, False, "boolean"),
    "integer": unchanged({"type": "integer"}, -(2**63), "long"),
    "number": unchanged({"type": "number"}, 1e300, "double"),
    "enum": unchanged({"enum": ["a", "b"]}, "b", "string"),
    "bytes": Field({"type": "string", "connect.type": "bytes"}, "AP8=", "binary", b"\0\xff"),
    "date_time": Field({"type": "string", "format": "date-time"}, "2026-03-01T08:00:00.123456", "timestamptz", MOMENT),
    "date": Field({"type": "string", "format": "date"}, "2026-03-01", "date", DAY),
    "decimal": Field(
        {"type": "number", "title": CONNECT + "Decimal", "connect.parameters": {"scale": "2"}}, 9.99, "decimal(38, 2)", Decimal("9.99")
    ),
    "object": unchanged(properties(town="string"), {"town": "Oslo"}, "struct"),
    "map": unchanged({"type": "object", "additionalProperties": {"type": "boolean"}}, {"a": True}, "map"),
    "numbers": unchanged({"type": ["integer", "number"]}, 2, "double"),
    "scalars": Field({"type": ["integer", "string"]}, 2, "string", "2"),
    "objects": unchanged({"anyOf": [properties(a="integer"), properties(b="string")]}, {"b": "x"}, "struct"),
    "arrays": unchanged({"anyOf": [{"type": "array", "items": {"type": kind}} for kind in ("integer", "number")]}, [1, 2.5], "list"),
    "other_union": Field({"type": ["string", "array"]}, "x", "string", '"x"'),
    "untyped": Field({}, {"a": [1]}, "string", '{"a":[1]}'),
} | named_fields(lambda name, base: {"type": "string" if base == "string" else "integer", "title": name})

AMOUNT = decimal_pb2.Decimal(value=(1250).to_bytes(2), scale=2)
BOOL = "type.googleapis.com/google.protobuf.BoolValue"
DIGITS = "[(confluent.field_meta) = {params: [{key: 'precision', value: '10'}, {key: 'scale', value: '2'}]}]"
# In a declaration, % stands for the field's name and number.
PROTOBUF = {
    "int32": unchanged("int32 %;", 7, "int"),
    "uint32": unchanged("uint32 %;", 2**32 - 1, "long"),
    "uint64": Field("uint64 %;", 2**64 - 1, "decimal(20, 0)", Decimal(2**64 - 1)),
    "enum": Field("enum State { NEW = 0; PAID = 1; } State %;", 1, "string", "PAID"),
    "oneof": unchanged("oneof choice { string %; }", b"chosen", "string"),
    "list": Field("repeated int64 %;", b"\1\2", "list", [1, 2]),
    "map": Field("map<string, int32> %;", b"\x0a\1a\x10\5", "map", {"a": 5}),
    "wrapper": Field("google.protobuf.DoubleValue %;", wrappers_pb2.DoubleValue(value=2.5), "double", 2.5),
    "timestamp": Field(
        "google.protobuf.Timestamp %;", timestamp_pb2.Timestamp(seconds=MICROS // 10**6, nanos=123_456_789), "timestamptz", MOMENT
    ),
    "date": Field("google.type.Date %;", date_pb2.Date(year=2026, month=3, day=1), "date", DAY),
    "time": Field("google.type.TimeOfDay %;", timeofday_pb2.TimeOfDay(hours=9, minutes=30, nanos=250_000_000), "string", TIME),
    "decimal": Field(f"confluent.type.Decimal % {DIGITS};", AMOUNT, "decimal(10, 2)", Decimal("12.5")),
    "variable_scale": Field("confluent.type.Decimal %;", AMOUNT, "decimal(38, 18)", Decimal("12.5")),
    "struct": Field("google.protobuf.Struct %;", struct_pb2.Struct(fields={"a": {"bool_value": True}}), "string", '{"a":true}'),
    "any": Field("google.protobuf.Any %;", any_pb2.Any(type_url=BOOL, value=b"\x08\1"), "string", f'{{"@type":"{BOOL}","value":true}}'),
}
IMPORTS = ["confluent/meta", "confluent/type/decimal", "google/type/date", "google/type/timeofday"]
IMPORTS += [f"google/protobuf/{name}" for name in ("any", "struct", "timestamp", "wrappers")]

# The first is PostgreSQL's `infinity`, and the second has the wrong unit.
UNFIT = {
    "date": Field(logical("int", "date"), -2_147_472_692, "date", None),
    "timestamp": Field(logical("long", "timestamp-millis"), MICROS, "timestamptz", None),
    "time": Field(logical("int", "time-millis"), 86_400_000, "string", None),
    "decimal": Field(logical("bytes", "decimal", precision=64, scale=0), Decimal(10**38), "decimal(38, 0)", None),
}


def avro(fields):
    schema, body = record("Types", **{name: field.schema for name, field in fields.items()}), io.BytesIO()
    fastavro.schemaless_writer(body, schema, {name: field.written for name, field in fields.items()})
    return Schema(json.dumps(schema), "AVRO"), body.getvalue()


def json_schema(fields):
    schema = {"type": "object", "properties": {name: field.schema for name, field in fields.items()}}
    return Schema(json.dumps(schema), "JSON"), json.dumps({name: field.written for name, field in fields.items()}).encode()


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def protobuf(fields):
    # The body begins with the index of the first message.
    declarations, body = "", b"\0"
    for number, (name, (declaration, value, *_)) in enumerate(fields.items(), 1):
        declarations += declaration.replace("%", f"{name} = {number}")
        if isinstance(value, int):
            body += varint(number << 3) + varint(value)
        else:
            data = value if isinstance(value, bytes) else value.SerializeToString()
            body += varint(number << 3 | 2) + varint(len(data)) + data
    imports = "".join(f'import "{name}.proto";' for name in IMPORTS)
    return Schema(f'syntax = "proto3"; {imports} message Types {{ {declarations} }}', "PROTOBUF"), body


GROUPS = {"avro": (avro, AVRO), "json": (json_schema, JSON), "protobuf": (protobuf, PROTOBUF), "unfit": (avro, UNFIT)}


class DocumentedTypes:
    """One value for each group of fields. Like `Orders`, it has the columns of each value. A column's name begins with its group."""

    def __init__(self, registry, topic):
        self.topic, self.columns, self.column_types = topic, {}, {}
        registry.set_compatibility(f"{topic}-value", "NONE")
        for group, (encode, unprefixed) in GROUPS.items():
            fields = {f"{group}_{name}": field for name, field in unprefixed.items()}
            schema, body = encode(fields)
            value = struct.pack(">bi", 0, registry.register_schema(f"{topic}-value", schema)) + body
            self.columns[value] = {name: field.read for name, field in fields.items()} | {"kafka_value": value if group == "unfit" else None}
            self.column_types |= {name: field.column_type for name, field in fields.items()}

    def write(self, producer):
        for value in self.columns:
            producer.produce(self.topic, value, b"key", partition=0)
        assert producer.flush(TIMEOUT) == 0
