"""A seeded property test: if the registry calls a change compatible, an independent library reads the old data correctly.

A schema is generated from a list of choices, and its successor from the same list with some choices replaced.
The JSON schemas leave out the manual's exception: required properties with defaults.
"""

import base64
import http.client
import io
import json
import os
import random
from collections.abc import Callable
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

import fastavro
import pytest
from fastavro.read import SchemaResolutionError
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.message import DecodeError
from jsonschema.validators import validator_for

from support.cluster import Cluster

pytestmark = pytest.mark.slow

SCHEMAS, CHANGES = 60, 12
ATOMS = [None, 0, 1, 2, 1.5, 2**63 - 1, "a", "ab"]
JSON_VALUES = [
    *ATOMS,
    [],
    {},
    *(
        value
        for one in [*ATOMS, [], {}, {"a": 1}]
        for value in ([one], [1, one], ["a", one], {"a": one}, {"b": one}, {"ab": one})
    ),
]


class Choices:
    """Each named choice has its own seed, so that replacing one leaves the others as they are."""

    def __init__(self, seed: str, replaced: dict[str, int]) -> None:
        self.seed, self.replaced = seed, replaced
        self.names: list[str] = []

    def __call__(self, name: str, *options: Any) -> Any:
        self.names.append(name)
        return random.Random(f"{self.seed} {name} {self.replaced.get(name)}").choice(options)


def json_subschema(pick: Choices, at: str, depth: int) -> Any:
    if depth == 0:
        bounds = [{"minimum": 1}, {"maximum": 2**63 - 1}, {"maximum": 2**63 - 2}, {"maxLength": 1}, {"multipleOf": 2}]
        return pick(at, True, False, {"type": "string"}, {"type": "integer"}, {"enum": [1, "a"]}, {"required": ["a"]}, *bounds)

    def inner(name: str) -> Any:
        return json_subschema(pick, at + name, pick(f"{at}{name} depth", 0, depth - 1))

    schema: dict[str, Any] = {}
    for keyword in pick(
        at + " keywords",
        ["properties", "patternProperties", "additionalProperties"],
        ["properties", "allOf", "anyOf", "unevaluatedProperties"],
        ["prefixItems", "items", "allOf", "unevaluatedItems"],
        ["contains", "minContains", "maxContains"],
        ["oneOf", "properties"],
        ["$ref", "allOf", "properties"],
        ["if", "then", "else", "not"],
    ):
        if pick(f"{at} omit {keyword}", False, False, True):
            continue
        if keyword == "properties":
            schema[keyword] = {pick(at + " name", "a", "b"): pick(at + " recursion", inner(keyword), {"$ref": "#"})}
        elif keyword == "$ref":
            schema[keyword] = "#/definitions/shared"
        elif keyword == "patternProperties":
            schema[keyword] = {pick(at + " pattern", "^a", "b$", r"^\w{1,40}$", "^(?!b)"): inner(keyword)}
        elif keyword in ("allOf", "anyOf", "oneOf", "prefixItems"):
            schema[keyword] = [inner(f"{keyword}{index}") for index in range(pick(at + keyword, 1, 2))]
        else:
            schema[keyword] = pick(at + keyword, 0, 1, 2) if keyword.endswith("Contains") else inner(keyword)
    return schema


def json_schema(pick: Choices) -> str:
    draft = pick("draft", "https://json-schema.org/draft/2020-12/schema", "http://json-schema.org/draft-07/schema#")
    definitions = {"shared": json_subschema(pick, "shared", 0)}
    return json.dumps({"$schema": draft, "definitions": definitions, **json_subschema(pick, "", 2)})


def json_reads(new: str, old: str) -> None:
    reader, writer = (validator_for(schema)(schema) for schema in map(json.loads, (new, old)))
    for value in filter(writer.is_valid, JSON_VALUES):
        assert reader.is_valid(value), f"{value} is refused"


def decimal(precision: int, scale: int) -> dict[str, Any]:
    return {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}


# Families of related types, each type with a value.
AVRO_TYPES: list[list[tuple[Any, Any]]] = [
    [("int", 7), ("long", 2**40), ("double", 0.5), ("string", "a"), (["null", "long"], None)],
    [(decimal(4, 2), Decimal("12.34")), (decimal(6, 2), Decimal("1234.56")), (decimal(6, 3), Decimal("1.234"))],
    [({"type": "long", "logicalType": f"timestamp-{unit}"}, datetime(1970, 2, 1, tzinfo=UTC)) for unit in ("millis", "micros")],
    [({"type": "array", "items": "int"}, [1]), ({"type": "array", "items": ["long", "string"]}, ["a"])],
]


def avro_schema(pick: Choices) -> str:
    fields = []
    for name, family in zip("abcd", AVRO_TYPES, strict=True):
        more = pick(name + " more", {}, {}, {"name": name + "2", "aliases": [name]}, {"name": name + "3", "aliases": ["a", name]})
        if pick(name + " present", True, True, False):
            fields.append({"name": name, "type": pick(name, *family)[0], **more})
    fields += pick("last", [], [{"name": "e", "type": "int", "default": 0}])
    return json.dumps({"type": "record", "name": "R", "fields": fields})


def avro_reads(new: str, old: str) -> None:
    reader, writer, data = json.loads(new), json.loads(old), io.BytesIO()
    samples = {json.dumps(kind): value for family in AVRO_TYPES for kind, value in family}
    written = {field["name"]: samples[json.dumps(field["type"])] for field in writer["fields"]}
    fastavro.schemaless_writer(data, writer, written)
    read: Any = fastavro.schemaless_reader(io.BytesIO(data.getvalue()), writer, reader)
    for field in reader["fields"]:
        source = next(
            (other for name in (field["name"], *field.get("aliases", [])) for other in writer["fields"] if other["name"] == name),
            None,
        )
        assert read[field["name"]] == (written[source["name"]] if source else field["default"]), read
        if source and "logicalType" in field["type"] and "logicalType" in source["type"]:
            # fastavro applies the writer's logical type, and Java the reader's. Both must give the written value.
            data = io.BytesIO()
            fastavro.schemaless_writer(data, source["type"], written[source["name"]])
            value = fastavro.schemaless_reader(io.BytesIO(data.getvalue()), field["type"], None)
            assert value == written[source["name"]], f"{written[source['name']]} is read as {value!r}"


def protobuf_schema(pick: Choices) -> str:
    file = descriptor_pb2.FileDescriptorProto(name="test.proto")
    message = file.message_type.add(name="M")
    oneof = pick("oneof", "first", "second")
    labels = {
        number: pick(f"{number} label", "OPTIONAL", "REQUIRED", "ONEOF", "ONEOF", "ONEOF", None, None) for number in (1, 2, 3)
    }
    for label, number in sorted((label, number) for number, label in labels.items() if label):
        kind = pick(f"{number} type", "TYPE_INT32", "TYPE_INT64", "TYPE_SINT32", "TYPE_FIXED32", "TYPE_STRING")
        more: dict[str, Any] = {"label": "LABEL_OPTIONAL", "oneof_index": 0} if label == "ONEOF" else {"label": f"LABEL_{label}"}
        message.field.add(name=f"f{number}", number=number, type=kind, **more)
    if "ONEOF" in labels.values():
        message.oneof_decl.add(name=oneof)
    return base64.b64encode(file.SerializeToString()).decode()


def message_class(text: str) -> Any:
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(base64.b64decode(text))
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("M"))


def protobuf_reads(new: str, old: str) -> None:
    reader, writer = message_class(new), message_class(old)
    known = reader.DESCRIPTOR.fields_by_name
    for last in writer.DESCRIPTOR.fields:
        written = writer()
        for field in (*writer.DESCRIPTOR.fields, last):
            values = {field.TYPE_STRING: "a", field.TYPE_INT64: 2**63 - 1, field.TYPE_FIXED32: 2**32 - 1}
            setattr(written, field.name, values.get(field.type, -(2**31)))
        read = reader.FromString(written.SerializeToString())
        assert read.IsInitialized(), "a required field is missing"
        for field, value in written.ListFields():
            assert field.name not in known or getattr(read, field.name) == value, f"{field.name} is lost"
        for member in last.containing_oneof.fields if last.containing_oneof else ():
            if member.name in known and (oneof := known[member.name].containing_oneof):
                assert read.WhichOneof(oneof.name), f"the oneof is empty, although {last.name} was set"


@pytest.mark.parametrize(
    ("kind", "generate", "reads"),
    [("AVRO", avro_schema, avro_reads), ("PROTOBUF", protobuf_schema, protobuf_reads), ("JSON", json_schema, json_reads)],
)
def test_compatible_changes_are_readable(cluster: Cluster, kind: str, generate: Callable[[Choices], str], reads: Callable[[str, str], None]) -> None:
    connection = http.client.HTTPConnection(cluster.address(1), timeout=60)

    def post(path: str, schema: str) -> Any:
        connection.request("POST", path, json.dumps({"schemaType": kind, "schema": schema}), {"Content-Type": "application/json"})
        response = connection.getresponse()
        body = json.load(response)
        assert response.status == 200, (body, schema)
        return body

    total, compatible, wrong = 0, 0, []
    for number in range(SCHEMAS):
        seed = f"{kind}-{os.environ.get('SEED', '1')}-{number}"
        choices, rng, path = (Choices(seed, {}), random.Random(seed), f"/subjects/{seed}/versions")
        old = generate(choices)
        post(path, old)
        assert post(f"/compatibility{path}/1", old)["is_compatible"], old
        changes = (dict.fromkeys(rng.sample(choices.names, rng.randint(1, 3)), change) for change in range(CHANGES))
        for new in sorted({generate(Choices(seed, replaced)) for replaced in changes} - {old}):
            total += 1
            if post(f"/compatibility{path}/1", new)["is_compatible"]:
                compatible += 1
                try:
                    reads(new, old)
                except (AssertionError, SchemaResolutionError, DecodeError, ValueError) as error:
                    wrong.append(f"{error!r}\n  writer: {old}\n  reader: {new}")
    print(f"{kind}: {total} changes, {compatible} compatible, {len(wrong)} wrong", *sorted(wrong, key=len)[:3], sep="\n")
    assert compatible > total // 20 and not wrong
