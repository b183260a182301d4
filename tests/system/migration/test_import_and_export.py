"""Moves one cluster from Kafka to Ottla and back, through their log directories."""

import shutil

import pytest

from migration.clients import Clients
from migration.cluster import Cluster, Node
from support import java
from support.site import retry_until

pytestmark = [pytest.mark.slow, pytest.mark.kafka]


def kafka_arguments(cluster: Cluster, node: Node) -> list[str]:
    shared = ["--kafka-metadata", str(cluster.root / "metadata-copy")] if len(cluster.nodes) > 1 else []
    return ["--log-dirs", node.dirs("kafka"), *shared]


def import_command(cluster: Cluster, node: Node) -> list[str]:
    return ["import", "kafka", *kafka_arguments(cluster, node), "--config", str(node.file("ottla"))]


def export_command(cluster: Cluster, node: Node) -> list[str]:
    others = [str(cluster.root / f"inventory-{other.id}.json") for other in cluster.brokers if other is not node]
    inventories = ["--inventory", ",".join(others)] if others else []
    return ["export", "kafka", "--ottla-dirs", node.dirs("ottla"), *inventories, *kafka_arguments(cluster, node)]


def stop_kafka(cluster: Cluster) -> None:
    cluster.stop()
    copy_metadata(cluster)


def copy_metadata(cluster: Cluster) -> None:
    shutil.rmtree(cluster.root / "metadata-copy", ignore_errors=True)
    shutil.copytree(cluster.root / "kafka/node1-disk0/__cluster_metadata-0", cluster.root / "metadata-copy")


def fill_kafka(cluster: Cluster, clients: Clients) -> None:
    cluster.format_kafka()
    cluster.start("kafka")
    clients.connect()
    clients.create_everything()
    clients.produce(2400)
    clients.delete_oldest_orders(100)
    clients.commit_and_abort("in Kafka")
    clients.consume_in_groups(set(clients.acknowledged))
    retry_until("Kafka's compaction", lambda: len(clients.read("profiles")) < 2400)


def import_nodes(cluster: Cluster) -> None:
    for node in cluster.nodes:
        cluster.ottla(*import_command(cluster, node), "--dry-run")
    assert not (cluster.root / "ottla").exists()
    for node in cluster.nodes:
        output = cluster.ottla(*import_command(cluster, node))
        assert "imported already" in cluster.ottla(*import_command(cluster, node))
    print(output, end="")


def export_nodes(cluster: Cluster) -> None:
    before, source = cluster.checksums("kafka"), cluster.checksums("ottla")
    for node in cluster.brokers:
        cluster.ottla(*export_command(cluster, node), "--dry-run")
    assert cluster.checksums("kafka") == before
    for node in cluster.brokers:
        output = cluster.ottla(*export_command(cluster, node))
        assert "exported already" in cluster.ottla(*export_command(cluster, node))
    print(output, end="")
    assert set(before.values()) <= set(cluster.checksums("kafka").values()) and cluster.checksums("ottla") == source
    print("ok: the export kept every old file of Kafka's, and did not change Ottla's")


def round_trip(cluster: Cluster) -> None:
    clients = Clients(cluster)
    fill_kafka(cluster, clients)
    running = clients.transactional("running")
    clients.begin(running, "begun in Kafka")
    in_kafka, old_records = clients.observe(), dict(clients.acknowledged)
    member = clients.join("kip848-group")
    retry_until("an assignment", lambda: member.poll(0.1) or member.assignment())
    cluster.ottla(*import_command(cluster, cluster.brokers[0]), fails_with="Kafka is running")
    stop_kafka(cluster)
    kafka_files = cluster.checksums("kafka")
    without_authorizer = [*import_command(cluster, cluster.brokers[0]), "--set", "authorizer.class.name="]
    cluster.ottla(*without_authorizer, fails_with="--accept-new-readers")
    cluster.ottla(*without_authorizer, "--accept-new-readers", "--dry-run")

    import_nodes(cluster)
    cluster.start("ottla")
    clients.connect()
    clients.expect(in_kafka)
    assert "123456789" in cluster.ottla("quotas", "list", "--bootstrap-server", cluster.bootstrap()).replace(",", "")
    print(f"ok: Ottla has the same ids, configuration, ACLs, user, quota, offsets and {len(old_records)} records")
    running.commit_transaction(180)
    clients.commit_and_abort("in Ottla")
    retry_until("the markers", lambda: clients.payments() == ["committed in Kafka", "begun in Kafka", "committed in Ottla"])
    clients.produce(2400)
    new_records = set(clients.acknowledged) - set(old_records)
    classic = clients.join("classic-group")
    for consumer in (member, classic):
        clients.consume(consumer, new_records)
        consumer.close()
    print("ok: an open transaction committed, and both groups continued, one with a running member")
    users = ["users", "--bootstrap-server", cluster.bootstrap()]
    import_users = [*users, "import", "--kafka-metadata", str(cluster.root / "metadata-copy")]
    assert "exists already" in cluster.ottla(*import_users)
    cluster.ottla(*users, "remove", "alice")
    retry_until("the user's removal", lambda: "would be imported" in cluster.ottla(*import_users, "--dry-run"))
    assert "imported" in cluster.ottla(*import_users, "--overwrite")
    cluster.crash()
    cluster.ottla(*export_command(cluster, cluster.brokers[0]), fails_with="did not stop cleanly")
    cluster.start("ottla")
    clients.connect()
    clients.delete_oldest_orders(900)
    in_ottla, all_records = clients.observe(), dict(clients.acknowledged)
    cluster.stop()
    assert cluster.checksums("kafka") == kafka_files
    print(f"ok: after writes, deletions and a crash in Ottla, Kafka's {len(kafka_files)} files are unchanged")
    for node in cluster.brokers:
        inventory = cluster.ottla("export", "inventory", "--ottla-dirs", node.dirs("ottla"))
        (cluster.root / f"inventory-{node.id}.json").write_text(inventory)

    shutil.copytree(cluster.root / "kafka", cluster.root / "kafka-as-imported")
    cluster.start("kafka")
    clients.connect()
    clients.acknowledged = old_records
    clients.expect(in_kafka)
    clients.produce(30)
    stop_kafka(cluster)
    cluster.ottla(*export_command(cluster, cluster.brokers[0]), fails_with="records that Ottla may lack")
    print("ok: Kafka runs on its old directories, and an export over its new records is rejected")
    shutil.rmtree(cluster.root / "kafka")
    (cluster.root / "kafka-as-imported").rename(cluster.root / "kafka")
    copy_metadata(cluster)

    export_nodes(cluster)
    cluster.start("kafka")
    clients.connect()
    clients.acknowledged = dict(all_records)
    clients.expect(in_ottla)
    clients.commit_and_abort("back in Kafka")
    retry_until("the markers", lambda: clients.payments()[2:] == ["committed in Ottla", "committed back in Kafka"])
    clients.produce(30)
    clients.consume_in_groups(set(clients.acknowledged) - set(all_records))
    print(f"ok: Kafka serves Ottla's {len(all_records)} records and offsets; producers and both groups continue")


@pytest.mark.parametrize(("version", "layout"), [("4.4.0", "single"), ("4.4.0", "dedicated"), ("3.9.2", "combined")])
def test_clients_see_no_difference(version: str, layout: str) -> None:
    with Cluster(java.broker_jars(version), layout) as cluster:
        round_trip(cluster)
