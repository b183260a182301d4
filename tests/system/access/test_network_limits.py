"""The keys with which a Kafka operator raises a limit of the network layer."""

import re
import shutil
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest
import requests

from support import kafka_requests, wire
from support.cluster import Cluster
from support.paths import ROOT
from support.waiting import TIMEOUT, wait_for

OVERRIDES = "max.connections.per.ip.overrides"


def count_admitted(cluster: Cluster, attempts: int) -> int:
    with ExitStack() as connections:
        for admitted in range(attempts):
            try:
                connection = connections.enter_context(wire.Connection(cluster.address(1)))
                connection.socket.sendall(wire.frame(kafka_requests.metadata()))
                connection.read_frame()
            except ConnectionError:
                return admitted
    return attempts


def test_an_override_replaces_the_limit_of_its_address() -> None:
    with Cluster(brokers=1, settings={"max.connections.per.ip": 6, OVERRIDES: "[::1]:9, 127.0.0.1:12,gateway:50"}) as cluster:
        wait_for("the raised limit", lambda: count_admitted(cluster, 20) == 12)
        assert f"its limit of 12 in {OVERRIDES}" in cluster.log(1)
        assert "gateway:50" in cluster.log(1)
        rejected = cluster.ottla("configs", "alter", "--cluster", "--set", f"{OVERRIDES}=gateway:50", check=False)
        assert rejected.returncode != 0
        assert "host names are not supported" in rejected.stdout + rejected.stderr
        cluster.ottla("configs", "alter", "--cluster", "--set", f"{OVERRIDES}=127.0.0.1:4")
        wait_for("the lowered limit", lambda: count_admitted(cluster, 20) == 4)


def test_an_override_in_the_file_lowers_no_limit() -> None:
    with Cluster(brokers=1, settings={OVERRIDES: "127.0.0.1:0"}) as cluster:
        assert count_admitted(cluster, 20) == 20
        assert "can only raise max.connections.per.ip" in cluster.log(1)


@pytest.mark.skipif(not shutil.which("ss"), reason="needs ss from iproute2")
@pytest.mark.parametrize(("value", "expected"), [(50, 1024), (3000, 3000)])
def test_the_listen_backlog_can_be_raised(value: int, expected: int) -> None:
    allowed = int(Path("/proc/sys/net/core/somaxconn").read_text())
    with Cluster(brokers=1, settings={"socket.listen.backlog.size": value}) as cluster:
        for address in (cluster.address(1), cluster.internal_address(1), cluster.internal_address(101)):
            listing = subprocess.run(["ss", "-Hltn", f"sport = :{address.split(':')[1]}"], capture_output=True, text=True, check=True)
            assert int(listing.stdout.split()[2]) == min(expected, allowed)


def test_a_fetch_response_can_exceed_64_mib() -> None:
    settings = {"fetch.max.bytes": 100 << 20, "ottla.client.memory.bytes": 512 << 20, "message.max.bytes": 11 << 20}
    with Cluster(brokers=1, settings=settings) as cluster:
        cluster.create("large", [1])
        for _ in range(8):
            cluster.produce("large", [(None, bytes(10 << 20))])
        request = kafka_requests.fetch("large", {0: 0}, partition_bytes=100 << 20)
        request.max_bytes = 100 << 20
        with wire.Connection(cluster.address(1)) as connection:
            connection.socket.sendall(wire.frame(request))
            assert len(connection.read_frame()) > 80 << 20


TOO_LARGE = "rejected a request that is too large"


@pytest.mark.parametrize(
    ("path", "media_type", "expected"),
    [
        ("/topics/orders", "application/vnd.kafka.json.v2+json", f"its body has {17 << 20} bytes"),
        ("/subjects/orders-value/versions", "application/json", f"its body has {17 << 20} bytes"),
        ("/api/ottla.v1.Records/Produce", "application/json", f"must not exceed {6 << 20} bytes"),
    ],
)
def test_http_requests_that_are_too_large_are_logged_once(path: str, media_type: str, expected: str) -> None:
    with Cluster(brokers=1) as cluster:
        cluster.create("orders", [1])
        headers = {"Content-Type": media_type, "Ottla-Console": "1"}
        for _ in range(2):
            # The broker may close the connection before it has the whole body.
            with suppress(requests.ConnectionError):
                assert not requests.post(f"http://{cluster.address(1)}{path}", b" " * (17 << 20), headers=headers, timeout=TIMEOUT).ok
        wait_for("the warning", lambda: expected in cluster.log(1))
        assert cluster.log(1).count(TOO_LARGE) == 1


@pytest.mark.skipif(not shutil.which("curl"), reason="needs curl for HTTP/2")
@pytest.mark.parametrize("method", ["Records/Produce", "Records/ProduceMany", "Admin/ListConnectors"])
def test_a_grpc_message_that_is_too_large_is_logged(method: str) -> None:
    with Cluster(brokers=1) as cluster:
        size = 5 << 20
        options = ["--silent", "--http2-prior-knowledge", "--header", "Content-Type: application/grpc", "--data-binary", "@-"]
        message = b"\0" + size.to_bytes(4) + bytes(size)
        subprocess.run(["curl", *options, f"http://{cluster.address(1)}/ottla.v1.{method}"], input=message, timeout=TIMEOUT, check=False)
        wait_for("the warning", lambda: TOO_LARGE in cluster.log(1))
        assert f"found {size} bytes, the limit is: {4 << 20} bytes" in cluster.log(1)


def test_the_memory_request_that_the_chart_passes_sizes_the_node() -> None:
    template = (ROOT / "deploy/helm/ottla/templates/_node-pod.tpl").read_text()
    (variable,) = re.findall(r"name: (\w+)\s+valueFrom:\s+resourceFieldRef: \{resource: requests.memory", template)

    class Pods(Cluster):
        def server_command(self, config: Path) -> list[Any]:
            return ["env", f"{variable}={600 << 20}", *super().server_command(config)]

    with Pods(brokers=1) as cluster:
        assert "sized for this memory limit mib=600" in cluster.log(1)
