"""Alerts that were written for Kafka fire and clear while a real Prometheus watches Ottla."""

import json
import sys
from pathlib import Path

import namespaces
import prometheus
from loopback_cluster import BROKERS, CONTROLLERS, Cluster, internal_port
from polling import until

ALERTS = {
    "UnderReplicated": "kafka_server_replicamanager_underreplicatedpartitions > 0",
    "PartitionUnderReplicated": "kafka_topic_partition_under_replicated_partition > 0",
    "Offline": "sum(kafka_controller_kafkacontroller_offlinepartitionscount) > 0",
    "BrokerMissing": "kafka_brokers < 3",
    "ActiveController": "sum(kafka_controller_kafkacontroller_activecontrollercount) != 1",
    "ConsumerLag": "sum by (consumergroup, topic) (kafka_consumergroup_lag) > 50",
}


def expect(*expressions: str) -> None:
    for expression in expressions:
        until(expression, lambda expression=expression: prometheus.query(expression))


def expect_firing(event: str, *alerts: str) -> None:
    until(f"{alerts} fire after {event}", lambda: prometheus.firing() >= set(alerts))
    print(f"{event}: {', '.join(alerts)} fired")


def expect_clear() -> None:
    # An alert also clears when its series vanishes.
    expect(
        "count(kafka_server_replicamanager_underreplicatedpartitions == 0) == 3",
        "count(kafka_controller_kafkacontroller_offlinepartitionscount == 0) == 3",
        "sum(kafka_controller_kafkacontroller_activecontrollercount) == 1",
        "sum(kafka_consumergroup_lag) == 0",
        "sum(kafka_brokers) == 3",
    )
    until("no alert fires", lambda: not prometheus.firing())
    print("all alerts are clear")


def expect_each_series_once() -> None:
    expect(
        'sum(kafka_topic_partitions{topic="orders"}) == 3',
        'sum(kafka_topic_partition_current_offset{topic="orders"}) == 100',
        'sum(kafka_consumergroup_current_offset_sum{consumergroup="billing"}) == 100',
        "count(kafka_topic_partition_replicas) == max(kafka_controller_kafkacontroller_globalpartitioncount)",
    )


def run(work: Path) -> None:
    cluster = Cluster(work, "ottla.metrics.kafka.names.enable=true")
    cluster.ottla("topics create single --partitions 3 --replication-factor 1")
    catch_up = "groups reset-offsets billing --topic orders --to-latest --execute"
    cluster.ottla(catch_up)
    rules = [{"alert": name, "expr": expression, "for": "3s"} for name, expression in ALERTS.items()]
    prometheus.start_with(work, json.dumps({"groups": [{"name": "kafka", "rules": rules}]}))
    expect_clear()

    cluster.ottla("produce orders", "record\n" * 100)
    expect_firing("100 unread records", "ConsumerLag")
    expect("sum(kafka_consumergroup_lag) == 100", "sum(kafka_consumergroup_lag_sum) == 100")
    cluster.ottla(catch_up)
    expect_clear()
    expect_each_series_once()

    # This broker also reports the series of the whole cluster.
    cluster.kill(min(BROKERS))
    expect_firing("a killed broker", "UnderReplicated", "PartitionUnderReplicated", "Offline", "BrokerMissing")
    expect_each_series_once()
    cluster.start(min(BROKERS))
    expect_clear()

    # The active controller survives, so it must notice that it has lost its majority.
    (active,) = prometheus.query("kafka_controller_kafkacontroller_activecontrollercount == 1")
    others = [node for node in CONTROLLERS if not active["instance"].endswith(f":{internal_port(node)}")]
    for node in others:
        cluster.kill(node)
    expect_firing("two killed controllers", "ActiveController")
    for node in others:
        cluster.start(node)
    expect_clear()


if __name__ == "__main__":
    sys.exit(run(folder) if (folder := namespaces.enter()) else namespaces.run_isolated(__file__, []))
