"""Copies a running Kafka node, promotes the copy and gives it Kafka's address."""

import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from migration.clients import PARTITIONS, Clients, results
from migration.linked_cluster import LinkedCluster
from migration.running_clients import FIRST_ROUND_AFTER_MOVE, RunningClients
from support.java import broker_jars
from support.site import retry_until

pytestmark = [pytest.mark.slow, pytest.mark.kafka]


def fill(kafka: LinkedCluster) -> Clients:
    kafka.format_and_start()
    clients = Clients(kafka)
    clients.create_everything()
    results(clients.admin.create_topics([NewTopic(topic, PARTITIONS, 1) for topic in ("java", "librdkafka")]))
    cluster = (ResourceType.BROKER, "kafka-cluster", ResourcePatternType.LITERAL, "User:alice", "*")
    operations = (AclOperation.DESCRIBE, AclOperation.DESCRIBE_CONFIGS)
    results(clients.admin.create_acls([AclBinding(*cluster, one, AclPermissionType.ALLOW) for one in operations]))
    clients.produce(2400)
    clients.delete_oldest_orders(100)
    clients.commit_and_abort("in Kafka")
    retry_until("Kafka's compaction", lambda: len(clients.read("profiles")) < 2400)
    return clients


def source_config(kafka: LinkedCluster) -> str:
    file = kafka.root / "source.properties"
    file.write_text(
        f"bootstrap.servers={kafka.bootstrap('CLIENT')}\n"
        "security.protocol=SASL_PLAINTEXT\n"
        "sasl.mechanism=SCRAM-SHA-256\n"
        "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required"
        ' username="alice" password="alice-secret";\n'
    )
    return str(file)


def take_over_address(ottla: LinkedCluster, kafka: LinkedCluster) -> None:
    kafka.crash()
    ottla.stop()
    ottla.nodes[0].ports["ADMIN"] = kafka.nodes[0].ports["ADMIN"]
    ottla.configure({})
    ottla.restart()


def move(kafka: LinkedCluster, ottla: LinkedCluster, processes: ExitStack) -> None:
    filler = fill(kafka)
    librdkafka = RunningClients(kafka.bootstrap())
    quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
    program = [*kafka.java, quiet, str(Path(__file__).with_name("RunningClients.java")), kafka.bootstrap()]
    java = subprocess.Popen(program, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
    processes.callback(java.kill)

    def run_round(label: str) -> None:
        java.stdin.write(f"{label}\n")
        librdkafka.run_round(label)
        assert java.stdout.readline() == "ok\n"
        print(f"ok: the Java and librdkafka clients wrote and read {label}", flush=True)

    run_round("before the link")
    ottla.format_and_start()
    source = ["--source-config", source_config(kafka)]
    ottla.mirror("create", "old", *source)
    filler.produce(300)
    run_round("during the copy")
    ottla.mirror("status", "old", "--wait-for-lag", "0")
    ottla.mirror("promote", "old")
    # Kafka may have compacted `profiles` since it was copied.
    ottla.mirror("verify", *source, "--topics", "orders|payments|idle|java|librdkafka")
    take_over_address(ottla, kafka)
    run_round(FIRST_ROUND_AFTER_MOVE)
    run_round("on Ottla again")
    ottla.mirror("delete", "old")


def test_running_clients_continue_on_ottla() -> None:
    with (
        LinkedCluster("kafka", broker_jars("4.4.0"), "single") as kafka,
        LinkedCluster("ottla", layout="single") as ottla,
        ExitStack() as processes,
    ):
        move(kafka, ottla, processes)
