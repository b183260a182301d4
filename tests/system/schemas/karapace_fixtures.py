"""A pytest plugin that replaces Karapace's own fixtures, which wait for its `/master_available` route.

It also stands in for the modules that only Karapace's server needs, so that neither Go nor OpenTelemetry's exporters are
required. The tests themselves are unchanged.
"""

import asyncio
import os
import sys
from collections.abc import AsyncIterator, Iterator
from typing import Any
from unittest.mock import MagicMock
from urllib.parse import quote

import pytest

pytest_plugins = "aiohttp.pytest_plugin"

for module in (
    "karapace.version",
    "karapace.core.protobuf.protopace.protopace",
    "opentelemetry.exporter.otlp.proto.grpc.trace_exporter",
    "opentelemetry.exporter.otlp.proto.grpc.metric_exporter",
):
    sys.modules[module] = MagicMock(__version__="0")


@pytest.fixture(name="registry_async_client")
async def fixture_client(loop: asyncio.AbstractEventLoop, registry_cluster: Any) -> AsyncIterator[Any]:
    """A client of the registry. Karapace's tests expect a new registry, so it is emptied first. Only its ids go on."""
    from karapace.core.client import Client

    client = Client(server_uri=os.environ["SR_URL"])
    await client.delete("config")
    # A subject that another one refers to can only be deleted in a later round.
    for _ in range(10):
        for subject in (await client.get("subjects?deleted=true")).json():
            for query in ("", "?permanent=true"):
                await client.delete(f"subjects/{quote(subject, safe='')}{query}")
    yield client
    await client.close()


@pytest.fixture(name="registry_cluster")
def fixture_cluster() -> Iterator[Any]:
    yield MagicMock(schemas_topic="_schemas")


@pytest.fixture(name="producer")
def fixture_producer() -> Iterator[Any]:
    from karapace.core.kafka.producer import KafkaProducer

    yield KafkaProducer(bootstrap_servers=os.environ["BROKERS"])
