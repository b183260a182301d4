#!/usr/bin/env python3
"""Measures the backfill of an Iceberg table from flat Avro records of 1 KB, and what it costs a steady producer.

    bench/tables.py --store FOLDER [--ottla target/release/ottla] [--megabytes 1500] [--seconds 10] [--rounds 3]

One controller and one broker. The CPU time is that of the broker and its schema workers. The producer writes 1,000 records a second
to another topic, in turns alone, beside an empty loop at the backfill's priority, and beside a backfill. The loop shows what any busy core costs
on this machine. A run takes about four minutes. It needs Linux, and the Python environment of tests/system/run.sh.
"""

import argparse
import importlib
import json
import os
import random
import string
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import Any

from confluent_kafka import Producer

ROOT = Path(__file__).resolve().parent.parent
sys.path.append(str(ROOT / "tests/system"))
rest_proxy, security, launcher = map(importlib.import_module, ("rest_proxy", "security", "support.cluster"))

TOPIC = "events"
PARTITIONS = 4
COLUMNS = {"long": 6, "double": 4, "label": 4, "text": 6}
# Enough that no text repeats within a page or a dictionary of a Parquet file.
DISTINCT_RECORDS = 20_000
BACKFILL_SECONDS = 75
# `paced` waits for a second, and discards the next one.
WARM_UP_SECONDS = 2


def avro_schema(columns: dict[str, int] = COLUMNS) -> str:
    types = {"long": "long", "double": "double", "label": "string", "text": "string"}
    fields = [{"name": f"{kind}_{number}", "type": types[kind]} for kind, count in columns.items() for number in range(count)]
    return json.dumps({"type": "record", "name": "Event", "fields": fields})


def avro_long(number: int) -> bytes:
    """Encodes a number that is not negative."""
    encoded, rest = bytearray(), number << 1
    while rest > 0x7F:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])


def avro_values(schema_id: int, columns: dict[str, int] = COLUMNS) -> list[bytes]:
    """Random numbers, labels with 20 values, and sentences from 5,000 words."""
    rng = random.Random(1)
    words = ["".join(rng.choices(string.ascii_lowercase, k=rng.randint(3, 10))) for _ in range(5000)]

    def field(kind: str) -> bytes:
        if kind == "long":
            return avro_long(rng.getrandbits(40))
        if kind == "double":
            return struct.pack("<d", rng.random())
        text = rng.choice(words[:20]) if kind == "label" else " ".join(rng.choices(words, k=20))
        return avro_long(len(text)) + text.encode()

    kinds = [kind for kind, count in columns.items() for _ in range(count)]
    return [struct.pack(">bi", 0, schema_id) + b"".join(map(field, kinds)) for _ in range(DISTINCT_RECORDS)]


def fill(bootstrap: str, values: list[bytes], records: int) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 50, "log_level": 0})
    for number in range(records):
        producer.produce(TOPIC, values[number % len(values)], partition=number // len(values) % PARTITIONS)
        if number % len(values) == len(values) - 1 or number == records - 1:
            assert producer.flush(rest_proxy.TIMEOUT) == 0, "the broker does not acknowledge the records"
    os.sync()


def describe(cluster: Any) -> dict[str, Any]:
    """The table's state. It has no rows until the writer has loaded it."""
    table: dict[str, Any] = json.loads(cluster.ottla("tables", "describe", TOPIC, "--json", check=False).stdout or "{}")
    assert not table.get("error_rows"), table
    return table | {"rows": table.get("rows") or 0}


def set_mode(cluster: Any, mode: str) -> None:
    cluster.ottla("configs", "alter", "--topic", TOPIC, f"--set=ottla.iceberg.mode={mode}")


def peak_memory_mib(pid: int) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024


def measure_backfill(cluster: Any, records: int, record_bytes: float) -> float:
    """Prints the rate and the memory, and returns the duration in seconds."""
    pid = cluster.processes[1].pid
    memory_before, cpu_before, began = peak_memory_mib(pid), rest_proxy.cpu_seconds(pid), time.monotonic()
    set_mode(cluster, "value_schema_id_prefix")
    while (table := describe(cluster))["rows"] < records and time.monotonic() - began < BACKFILL_SECONDS:
        time.sleep(0.5)
    cpu, seconds = rest_proxy.cpu_seconds(pid) - cpu_before, time.monotonic() - began
    assert table["rows"], f"the table has no rows: {table}"
    megabytes = table["rows"] * record_bytes / 1e6
    print(f"backfill: {table['rows']:,} of {records:,} records of {record_bytes:.0f} bytes in {seconds:.1f} s")
    print(f"rate: {megabytes / cpu:.1f} MB/s per core, {megabytes / seconds:.1f} MB/s by the clock")
    print(f"the broker's peak memory: {peak_memory_mib(pid):.0f} MiB, and {memory_before:.0f} MiB before the backfill", flush=True)
    return seconds


@contextmanager
def busy_core() -> Iterator[None]:
    with subprocess.Popen(["nice", "-n", "19", "sh", "-c", "while :; do :; done"]) as loop:
        try:
            yield
        finally:
            loop.kill()


def stolen_seconds() -> float:
    """The time for which a virtual machine's host has kept its cores waiting."""
    return int(Path("/proc/stat").read_text().split()[8]) / os.sysconf("SC_CLK_TCK")


def measure_producer(cluster: Any, seconds: float, situation: str) -> float:
    """Prints and returns the p99. The broker's load shows whether a backfill was running."""
    pid = cluster.processes[1].pid
    cpu_before, stolen_before, began = rest_proxy.cpu_seconds(pid), stolen_seconds(), time.monotonic()
    p99: float = security.percentile(security.paced({"bootstrap.servers": cluster.bootstrap}, seconds + 1), 0.99)
    elapsed = time.monotonic() - began
    cores, stolen = (rest_proxy.cpu_seconds(pid) - cpu_before) / elapsed, (stolen_seconds() - stolen_before) / elapsed
    print(f"a producer's p99 {situation}: {p99:.2f} ms in {seconds:.0f} s; the broker used {cores:.2f} cores, the host {stolen:.2f}", flush=True)
    return p99


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--store", type=Path, required=True, help="an existing folder, in which the store is created and removed")
    parser.add_argument("--ottla", type=Path, default=ROOT / "target/release/ottla")
    parser.add_argument("--megabytes", type=float, default=1500, help="the size of the topic")
    parser.add_argument("--seconds", type=float, default=10, help="the longest measurement of the producer")
    parser.add_argument("--rounds", type=int, default=3, choices=range(1, 100), metavar="N", help="how often the producer is measured")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory(prefix="ottla-tables-", dir=options.store.resolve()) as store,
        launcher.Cluster(brokers=1, settings={"ottla.tier.url": Path(store).as_uri()}, binary=str(options.ottla)) as cluster,
    ):
        cluster.ottla("topics", "create", security.TOPIC, "-p", 1)
        cluster.ottla("topics", "create", TOPIC, "-p", PARTITIONS, "--config", "ottla.iceberg.target.lag.ms=5000")
        port = int(cluster.bootstrap.split(":")[1])
        values = avro_values(rest_proxy.call(port, f"/subjects/{TOPIC}-value/versions", {"schema": avro_schema()})["id"])
        record_bytes = sum(map(len, values)) / len(values)
        records = int(options.megabytes * 1e6 / record_bytes)
        fill(cluster.bootstrap, values, records)
        # A later backfill must outlast the measurement. The first may have waited five seconds for its last commit.
        seconds = max(1, min(options.seconds, measure_backfill(cluster, records, record_bytes) - 5 - WARM_UP_SECONDS))
        alone, busy, beside = [], [], []
        for _ in range(options.rounds):
            set_mode(cluster, "disabled")
            cluster.ottla("tables", "delete", TOPIC, "--yes")
            os.sync()
            alone.append(measure_producer(cluster, seconds, "alone"))
            with busy_core():
                busy.append(measure_producer(cluster, seconds, "beside a busy core"))
            set_mode(cluster, "value_schema_id_prefix")
            beside.append(measure_producer(cluster, seconds, "during a backfill"))
            if describe(cluster)["rows"] == records:
                print("the backfill ended before the measurement; raise --megabytes")
        for situation, rounds in (("alone", alone), ("beside a busy core", busy), ("during a backfill", beside)):
            change = median(rounds) / median(alone) - 1
            print(f"median p99 {situation}: {median(rounds):.2f} ms ({min(rounds):.2f} to {max(rounds):.2f}), {change:+.0%}")


if __name__ == "__main__":
    main()
