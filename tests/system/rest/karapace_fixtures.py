"""A pytest plugin that points Karapace's REST tests at one Ottla broker. It extends the plugin in ../schemas."""

import os

import pytest


@pytest.fixture(scope="session")
def broker():
    return os.environ["BROKERS"]


@pytest.fixture
def rest_async_client(registry_async_client):
    return registry_async_client


@pytest.fixture
def admin_client(broker):
    from karapace.core.kafka.admin import KafkaAdminClient

    return KafkaAdminClient(bootstrap_servers=broker)
