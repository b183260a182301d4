"""Copies a running Kafka node, promotes the copy and gives it Kafka's address: python -m live OTTLA KAFKA_LIBS."""

import shutil
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka.admin import AclBinding, AclOperation, AclPermissionType, NewTopic, ResourcePatternType, ResourceType

from offline.clients import PARTITIONS, Clients, results, wait_for
from offline.cluster import Cluster

from .running_clients import RunningClients


def fill(kafka: Cluster) -> Clients:
    kafka.format_kafka()
    kafka.start("kafka")
    clients = Clients(kafka)
    clients.connect()
    clients.create_everything()
    results(clients.admin.create_topics([NewTopic(topic, PARTITIONS, 1) for topic in ("java", "librdkafka")]))
    cluster = (ResourceType.BROKER, "kafka-cluster", ResourcePatternType.LITERAL, "User:alice", "*")
    operations = (AclOperation.DESCRIBE, AclOperation.DESCRIBE_CONFIGS)
    results(clients.admin.create_acls([AclBinding(*cluster, one, AclPermissionType.ALLOW) for one in operations]))
    clients.produce(2400)
    clients.delete_oldest_orders(100)
    clients.commit_and_abort("in Kafka")
    wait_for("Kafka's compaction", lambda: len(clients.read("profiles")) < 2400)
    return clients


def source_config(kafka: Cluster) -> str:
    file = kafka.root / "source.properties"
    file.write_text(
        f"bootstrap.servers={kafka.bootstrap('CLIENT')}\n"
        "security.protocol=SASL_PLAINTEXT\n"
        "sasl.mechanism=SCRAM-SHA-256\n"
        "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required"
        ' username="alice" password="alice-secret";\n'
    )
    return str(file)


def take_over_address(ottla: Cluster, kafka: Cluster) -> None:
    kafka.kill()
    ottla.stop()
    file = ottla.nodes[0].file("ottla")
    file.write_text(file.read_text().replace(ottla.bootstrap(), kafka.bootstrap()))
    ottla.nodes[0].ports["ADMIN"] = kafka.nodes[0].ports["ADMIN"]
    ottla.start("ottla")
    Clients(ottla).connect()


def move(kafka: Cluster, ottla: Cluster, processes: ExitStack) -> None:
    def mirror(*arguments: str) -> None:
        print(ottla.ottla("mirror", *arguments, "--bootstrap-server", ottla.bootstrap()), end="", flush=True)

    filler = fill(kafka)
    librdkafka = RunningClients(kafka.bootstrap())
    program = [*kafka.java, str(Path(__file__).with_name("RunningClients.java")), kafka.bootstrap()]
    java = subprocess.Popen(program, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
    processes.callback(java.kill)

    def run_round(label: str) -> None:
        java.stdin.write(f"{label}\n")
        librdkafka.run_round(label)
        assert java.stdout.readline() == "ok\n"
        print(f"ok: the Java and librdkafka clients wrote and read {label}", flush=True)

    run_round("before the link")
    ottla.start("ottla")
    Clients(ottla).connect()
    source = ["--source-config", source_config(kafka)]
    mirror("create", "old", *source)
    filler.produce(300)
    run_round("during the copy")
    mirror("status", "old", "--wait-for-lag", "0")
    mirror("promote", "old")
    mirror("verify", *source)
    take_over_address(ottla, kafka)
    run_round("on Ottla")
    run_round("on Ottla again")
    mirror("delete", "old")


def main(binary: str, libs: str) -> None:
    root = Path(tempfile.mkdtemp(prefix="ottla-live-"))
    print(f"The logs are in {root}, which is removed after a success.", flush=True)
    with ExitStack() as processes:
        clusters = []
        for name in ("source", "mirror"):
            (root / name).mkdir()
            clusters.append(Cluster(binary, libs, "single", root / name))
            processes.callback(clusters[-1].kill)
        move(*clusters, processes)
    shutil.rmtree(root)


main(*sys.argv[1:])
