"""Two brokers with logins and ACLs. Every second request of a consumer is forwarded."""

import uuid

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from rest.client import ADMIN_LOGIN, RestClient
from support.cluster import Cluster
from support.waiting import wait_for

USERS = " ".join(f'user_{name}="secret"' for name in ("admin", "alice", "throttled"))
SETTINGS = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.plaintext.plain.sasl.jaas.config": f"org.apache.kafka.common.security.plain.PlainLoginModule required {USERS};",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin;User:throttled;User:ANONYMOUS",
    "auto.create.topics.enable": "false",
    "offsets.topic.num.partitions": 2,
    "offsets.topic.replication.factor": 2,
    "transaction.state.log.num.partitions": 1,
    "transaction.state.log.replication.factor": 2,
    # A busy machine must not move a coordinator, which would lose its instances.
    "broker.session.timeout.ms": 60000,
}


@pytest.fixture(scope="session")
def cluster():
    with Cluster(brokers=2, settings=SETTINGS) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def kafka(cluster):
    """The settings of a Kafka client."""
    return {"bootstrap.servers": cluster.bootstrap, **ADMIN_LOGIN}


@pytest.fixture(scope="session")
def admin(kafka):
    return AdminClient(kafka)


@pytest.fixture
def command(cluster, tmp_path):
    login = tmp_path / "admin.properties"
    module = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret";'
    login.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={module}\n")
    return lambda line: cluster.ottla(*line.split(), "--command-config", login).stdout


@pytest.fixture
def rest(cluster):
    return RestClient(cluster.bootstrap, "admin")


@pytest.fixture
def topic(admin, rest):
    name = uuid.uuid4().hex
    admin.create_topics([NewTopic(name, 2, 1)])[name].result()
    wait_for("the topic on both brokers", lambda: all(rest.send("GET", f"/topics/{name}/partitions/{partition}/offsets") for partition in (0, 0, 1, 1)))
    return name
