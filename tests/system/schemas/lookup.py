"""Measures a lookup by id with 100 and with 100,000 schemas, beside two requests of the console.

The schemas are written to `_schemas` as another registry would write them. Requests use one connection, and take turns,
so that all kinds see the same load on the machine. The broker's CPU time includes its idle work.
"""

import http.client
import json
import random
import statistics
import time
from pathlib import Path

from support.cluster import Cluster

BROKER = 2
ROUNDS = 10
REQUESTS = 300


def stored(schema_id: int) -> str:
    fields = [{"name": f"field_{number}", "type": ["null", "string"], "default": None} for number in range(8)]
    schema = json.dumps({"type": "record", "name": f"Event{schema_id}", "fields": fields})
    place = {"subject": f"topic-{schema_id // 5}-value", "version": schema_id % 5 + 1}
    return json.dumps({"key": {"keytype": "SCHEMA", **place, "magic": 1}, "value": {**place, "id": schema_id, "schema": schema}})


def cpu_seconds(cluster: Cluster) -> float:
    threads = Path(f"/proc/{cluster.processes[BROKER].pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9


def resident_mib(cluster: Cluster) -> int:
    status = Path(f"/proc/{cluster.processes[BROKER].pid}/status").read_text()
    return int(status.split("VmRSS:")[1].split()[0]) // 1024


def send(connection: http.client.HTTPConnection, method: str, path: str) -> int:
    connection.request(method, path, b"{}" if method == "POST" else None, {"Ottla-Console": "1", "Content-Type": "application/json"})
    response = connection.getresponse()
    response.read()
    return response.status


def measure(cluster: Cluster, schemas: int) -> None:
    connection = http.client.HTTPConnection(cluster.address(BROKER))
    started = time.monotonic()
    while send(connection, "GET", f"/schemas/ids/{schemas}") != 200:
        assert time.monotonic() - started < 600, "the broker does not load the schemas"
    print(f"{schemas} schemas: loaded after {time.monotonic() - started:.1f} s, broker memory {resident_mib(cluster)} MiB")
    kinds = [("GET", "/schemas/ids/{}"), ("GET", "/api/session"), ("POST", "/api/ottla.v1.Admin/ListTopics")]
    latencies: dict[str, list[float]] = {path: [] for _, path in kinds}
    cpu: dict[str, list[float]] = {path: [] for _, path in kinds}
    ids = random.Random(1)
    for _ in range(ROUNDS):
        for method, path in kinds:
            before = cpu_seconds(cluster)
            for _ in range(REQUESTS):
                started = time.perf_counter()
                assert send(connection, method, path.format(ids.randint(1, schemas))) == 200
                latencies[path].append(time.perf_counter() - started)
            cpu[path].append((cpu_seconds(cluster) - before) / REQUESTS)
    for method, path in kinds:
        median, spent = statistics.median(latencies[path]) * 1e6, statistics.median(cpu[path]) * 1e6
        print(f"  {method} {path}: median {median:.0f} µs, broker CPU {spent:.0f} µs per request")


def main(cluster: Cluster) -> None:
    cluster.ottla("topics", "create", "_schemas", "-p", "1", "-r", "1", "--config", "cleanup.policy=compact")
    for first, last in ((1, 100), (101, 100_000)):
        lines = "\n".join(stored(schema_id) for schema_id in range(first, last + 1))
        cluster.ottla("produce", "_schemas", "--input", "json", text=lines)
        measure(cluster, last)


if __name__ == "__main__":
    with Cluster() as running:
        main(running)
