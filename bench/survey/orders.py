"""Records of about 200 bytes with seven fields, as JSON lines, as CSV, and with schemas."""

import csv
import json
import random
from pathlib import Path
from typing import Any

from .target import Target, run_command

# The types in Avro and in Protobuf.
FIELDS = {"id": ("long", "int64"), "total": ("double", "double"), "paid": ("boolean", "bool")} | dict.fromkeys(
    ("customer", "status", "trace", "note"), ("string", "string")
)
PROTOBUF_FIELDS = " ".join(f"{types[1]} {name} = {number};" for number, (name, types) in enumerate(FIELDS.items(), 1))
SCHEMAS = {
    "avro": json.dumps({"type": "record", "name": "Order", "fields": [{"name": name, "type": types[0]} for name, types in FIELDS.items()]}),
    "protobuf": f'syntax = "proto3"; message Order {{ {PROTOBUF_FIELDS} }}',
}
CSV_OPTIONS = ("--input", "csv", "--json-columns", "id,total,paid")
# A filter that tests a field, and matches no record.
NO_MATCH = "json.total > 1000"
PARTITIONS = 4
# Larger files repeat these records.
DISTINCT = 10_000


def orders(count: int) -> list[dict[str, Any]]:
    chance, words = random.Random(1), ["please", "leave", "the", "parcel", "with", "a", "neighbour", "or", "at", "the", "back", "door", "before", "noon"]
    return [
        {
            "id": 1 + chance.randrange(10**7),
            "total": chance.randrange(100_000) / 100,
            "paid": chance.random() < 0.5,
            "customer": f"c-{chance.randrange(10**5)}",
            "status": chance.choice(["new", "packed", "shipped"]),
            "trace": chance.randbytes(16).hex(),
            "note": " ".join(chance.choices(words, k=11)),
        }
        for _ in range(count)
    ]


def input_file(target: Target, count: int, *, as_csv: bool = False) -> Path:
    """The file lasts until the next call."""
    distinct, path = orders(min(count, DISTINCT)), Path(target.cluster.folder) / f"orders.{'csv' if as_csv else 'json'}"
    with path.open("w") as file:
        if as_csv:
            writer = csv.writer(file)
            writer.writerow(FIELDS)
            writer.writerows(distinct[at % DISTINCT].values() for at in range(count))
        else:
            lines = [json.dumps(order, separators=(",", ":")) + "\n" for order in distinct]
            file.writelines(lines[at % DISTINCT] for at in range(count))
    return path


def register(target: Target, topic: str, form: str) -> int:
    """Returns the id of the topic's new value schema."""
    return int(json.loads(target.http(f"/subjects/{topic}-value/versions", {"schemaType": form.upper(), "schema": SCHEMAS[form]}))["id"])


def producing(target: Target, topic: str, form: str) -> list[Any]:
    """The command that writes orders in this form."""
    if form in SCHEMAS:
        register(target, topic, form)
        return target.ottla("produce", topic, "--value-schema", "latest")
    return target.ottla("produce", topic, *(CSV_OPTIONS if form == "csv" else ()))


def stored(target: Target, count: int, form: str) -> str:
    """A new topic with that many orders."""
    topic = target.topic(PARTITIONS)
    run_command(producing(target, topic, form), count, input_file(target, count))
    return topic
