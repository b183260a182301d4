"""A pytest plugin that points Karapace's REST tests at one Ottla broker. It extends the plugin in tests/schemas."""

import os
from contextlib import closing

import pytest
from own_cluster import OwnCluster


@pytest.fixture(scope="session", autouse=True)
def broker():
    with closing(OwnCluster(brokers=1, settings=["auto.create.topics.enable=false"])) as cluster:
        cluster.start()
        os.environ.update(BROKERS=cluster.bootstrap, SR_URL=f"http://{cluster.bootstrap}")
        yield cluster.bootstrap


@pytest.fixture
def rest_async_client(registry_async_client):
    return registry_async_client


@pytest.fixture
def admin_client(broker):
    from karapace.core.kafka.admin import KafkaAdminClient

    return KafkaAdminClient(bootstrap_servers=broker)
