#!/usr/bin/env python3
"""Measures the CPU time per record of producing through Ottla's REST Proxy API, and through Karapace's proxy on the same broker.

    OTTLA_BIN=target/release/ottla bench/rest_proxy.py [--karapace karapace_rest_proxy] [--seconds 5] [--connections 64]

Ottla's figure is the whole broker with its schema workers, so it includes storing the records. Both write with acks=all. It needs Linux.
"""

import argparse
import importlib
import json
import os
import re
import selectors
import shlex
import socket
import subprocess
import sys
import time
import urllib.request
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

FIELDS = [{"name": "id", "type": "long"}, {"name": "level", "type": "string"}, {"name": "text", "type": "string"}]
SCHEMA = json.dumps({"type": "record", "name": "Event", "fields": FIELDS})
TIMEOUT = 60


def cpu_seconds(pid: int) -> float:
    """The CPU time of a process and its children, including those that have ended."""
    ticks = 0
    for path in Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = path.read_text().rsplit(")", 1)[1].split()
        except OSError:
            continue
        if pid in (int(path.parent.name), int(fields[1])):
            ticks += sum(map(int, fields[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def call(port: int, path: str, body: dict[str, str] | None = None) -> Any:
    data = json.dumps(body).encode() if body else None
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", data, {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
        return json.load(response)


def produce_request(embedded: str, records: int, schema_id: int) -> bytes:
    """A request to the topic that has the format's name. Each value has about 100 bytes of JSON."""
    values = [{"value": {"id": number, "level": "info", "text": "x" * 64}} for number in range(records)]
    body = json.dumps({"records": values, **({"value_schema_id": schema_id} if embedded == "avro" else {})})
    headers = f"Host: localhost\r\nContent-Type: application/vnd.kafka.{embedded}.v2+json\r\nContent-Length: {len(body)}"
    return f"POST /topics/{embedded} HTTP/1.1\r\n{headers}\r\n\r\n{body}".encode()


def run_load(port: int, request: bytes, connections: int, seconds: float) -> int:
    """Keeps one request in flight on each connection, and returns the number of responses."""
    responses, deadline = 0, time.monotonic() + seconds
    with selectors.DefaultSelector() as selector:
        for _ in range(connections):
            connection = socket.create_connection(("127.0.0.1", port))
            selector.register(connection, selectors.EVENT_READ, (connection, bytearray()))
            connection.sendall(request)
        while selector.get_map():
            ready = selector.select(TIMEOUT)
            assert ready, "the server does not respond"
            for key, _ in ready:
                connection, buffer = key.data
                received = connection.recv(1 << 16)
                assert received, "the server closed a connection"
                buffer += received
                head, _, body = buffer.partition(b"\r\n\r\n")
                length = re.search(rb"(?i)content-length: (\d+)", head)
                if not body or not length or len(body) < int(length[1]):
                    continue
                assert head.startswith(b"HTTP/1.1 200"), buffer
                responses += 1
                buffer.clear()
                if time.monotonic() < deadline:
                    connection.sendall(request)
                else:
                    selector.unregister(connection)
                    connection.close()
    return responses


def start_karapace(command: str, port: int, broker_port: int, cleanup: ExitStack) -> int:
    """Starts the proxy, and returns its process id once it responds."""
    settings = {
        "KARAPACE_REST": "true",
        "HOST": "127.0.0.1",
        "PORT": port,
        "BOOTSTRAP_URI": f"127.0.0.1:{broker_port}",
        "REGISTRY_HOST": "127.0.0.1",
        "REGISTRY_PORT": broker_port,
        "PRODUCER_ACKS": "all",
        "LOG_LEVEL": "ERROR",
    }
    environment = os.environ | {f"KARAPACE_{key}": str(value) for key, value in settings.items()}
    process = cleanup.enter_context(subprocess.Popen(shlex.split(command), env=environment, stdout=sys.stderr))
    cleanup.callback(process.kill)
    deadline = time.monotonic() + TIMEOUT
    while process.poll() is None and time.monotonic() < deadline:
        try:
            call(port, "/topics")
            return process.pid
        except OSError:
            time.sleep(0.2)
    sys.exit(f"{command} did not start")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--karapace", help="the command that starts Karapace's proxy; without it, only Ottla is measured")
    parser.add_argument("--seconds", type=float, default=5, help="the length of each measurement")
    parser.add_argument("--connections", type=int, default=64)
    options = parser.parse_args()
    binary = os.environ.get("OTTLA_BIN") or parser.error("set OTTLA_BIN to an optimised binary")
    sys.path.append(str(Path(__file__).resolve().parent.parent / "tests/clients"))
    launcher = importlib.import_module("own_cluster")
    with ExitStack() as cleanup:
        cluster = cleanup.enter_context(closing(launcher.OwnCluster(brokers=1)))
        cluster.start()
        port, broker = int(cluster.bootstrap.split(":")[1]), int((cluster.data / "pids/broker-1.pid").read_text())
        for topic in ("json", "avro"):
            subprocess.run([binary, "topics", "create", topic, "-p", "1", "-b", cluster.bootstrap], check=True, stdout=subprocess.DEVNULL)
        schema_id = call(port, "/subjects/avro-value/versions", {"schema": SCHEMA})["id"]
        proxy_port = launcher.free_base_port()
        proxy = options.karapace and start_karapace(options.karapace, proxy_port, port, cleanup)

        def measure(target: int, embedded: str, records: int, pids: list[int]) -> list[float]:
            """The microseconds of CPU time per record of each process."""
            request, offsets = produce_request(embedded, records, schema_id), f"/topics/{embedded}/partitions/0/offsets"
            run_load(target, request, options.connections, 0.5)
            start, before = call(port, offsets)["end_offset"], [cpu_seconds(pid) for pid in pids]
            written = records * run_load(target, request, options.connections, options.seconds)
            assert call(port, offsets)["end_offset"] == start + written, "the log does not have exactly the acknowledged records"
            return [(cpu_seconds(pid) - used) * 1e6 / written for pid, used in zip(pids, before, strict=True)]

        print("| Format | Records per request | Ottla, µs | Karapace's proxy, µs | The broker behind it, µs | Proxy ÷ Ottla |")
        print("|---|---|---|---|---|---|")
        for embedded, records in [("json", 1), ("json", 100), ("avro", 1), ("avro", 100)]:
            figures = measure(port, embedded, records, [broker])
            if proxy:
                figures += measure(proxy_port, embedded, records, [proxy, broker])
                figures.append(figures[1] / figures[0])
            print(f"| `{embedded}` | {records} |", *(f"{figure:.1f} |" for figure in figures), flush=True)


if __name__ == "__main__":
    main()
