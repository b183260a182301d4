"""Commands and client programs that the tests of this folder share."""

from pathlib import Path
from typing import Any

from confluent_kafka import Producer

from support.cluster import Cluster
from support.java import client_program
from support.waiting import TIMEOUT


def started(brokers: int, settings: dict[str, object] | None = None) -> Cluster:
    return Cluster(brokers, settings={"default.replication.factor": 3 if brokers == 3 else 1} | (settings or {}))


def ottla(cluster: Cluster, line: str, check: bool = True) -> str:
    """Runs a command, and returns its standard output."""
    return cluster.ottla(*line.split(), check=check).stdout


def column(cluster: Cluster, line: str, name: str) -> list[Any]:
    """One column of a command's table. It is empty if the command fails."""
    return [row[name] for row in cluster.rows(*line.split())]


def produce(cluster: Cluster, topic: str, values: list[str]) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 500, "batch.num.messages": 50})
    for value in values:
        producer.produce(topic, value, partition=0)
    assert producer.flush(TIMEOUT) == 0


def program(name: str, *arguments: object) -> list[str]:
    return client_program(Path(__file__).parent / f"java/{name}.java", *arguments)
