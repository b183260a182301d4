"""Measures the time from the start of a cluster to its first acknowledged record, for the pytest fixture and for Kafka in turns."""

import argparse
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from statistics import median

import ottla  # type: ignore[import-not-found]  # bench/fixture.sh puts fixtures/python on the path.
from confluent_kafka import Producer

from .clusters import Kafka
from .report import spread

TIMEOUT_SECONDS = 120


def produce_one(bootstrap: str) -> None:
    """Returns when a record is acknowledged by all replicas of a topic, which the producer's request creates."""
    errors: list[object] = []
    producer = Producer({"bootstrap.servers": bootstrap, "acks": "all", "log_level": 2})
    producer.produce("first", b"record", on_delivery=lambda error, _: errors.append(error))
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not errors and time.monotonic() < deadline:
        producer.poll(0.001)
    if errors != [None]:
        raise SystemExit(f"fixture: the record was not acknowledged by {bootstrap}: {errors or 'timed out'}")


def measure_ottla(brokers: int) -> float:
    began = time.time()
    with ottla.Cluster(brokers=brokers) as cluster:
        produce_one(cluster.bootstrap_servers)
        return time.time() - began


def measure_kafka(brokers: int, options: argparse.Namespace, folder: Path) -> float:
    """Kafka's time does not include formatting, which takes one more JVM for each node. Its first broker is also the controller."""
    with tempfile.TemporaryDirectory(dir=folder) as data:
        settings = {"default.replication.factor": brokers}
        cluster = Kafka(data, options.base_port, settings, options.kafka, folder / f"formatted-{brokers}", brokers=brokers, controllers=0)
        try:
            began: float = cluster.start()
            for node in cluster.all_nodes():
                while b"Kafka Server started" not in node.log.read_bytes():
                    cluster.check()
                    if time.time() - began > TIMEOUT_SECONDS:
                        raise SystemExit(f"fixture: Kafka's {node.name} did not start within {TIMEOUT_SECONDS} s")
                    time.sleep(0.02)
            produce_one(cluster.bootstrap)
            return time.time() - began
        finally:
            cluster.kill()


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/fixture.sh", description=__doc__)
    parser.add_argument("--kafka", required=True, help=argparse.SUPPRESS)
    parser.add_argument("--rounds", type=int, default=5, choices=range(1, 101), metavar="1..100")
    parser.add_argument("--base-port", type=int, default=15092, help="the first of Kafka's 30 ports")
    options = parser.parse_args()
    print("| Brokers | Ottla, ms | Kafka, ms | Kafka ÷ Ottla |\n|---|---|---|---|")
    with tempfile.TemporaryDirectory() as folder:
        for brokers in (1, 3):
            times = defaultdict(list)
            for _ in range(options.rounds):
                times["ottla"].append(1000 * measure_ottla(brokers))
                times["kafka"].append(1000 * measure_kafka(brokers, options, Path(folder)))
            ratio = median(times["kafka"]) / median(times["ottla"])
            print(f"| {brokers} | {spread(times['ottla'])} | {spread(times['kafka'])} | {ratio:.0f} |", flush=True)


if __name__ == "__main__":
    main()
