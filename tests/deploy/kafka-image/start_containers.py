"""Starts the image with the Kafka module of Testcontainers for Python, in both modes, and sends one record through it."""

import subprocess
import sys

from testcontainers.community.kafka import KafkaContainer


def round_trip(mode: str, container: KafkaContainer) -> None:
    with container:
        kcat = ["kcat", "-b", container.get_bootstrap_server(), "-t", "orders"]
        subprocess.run([*kcat, "-P"], input=mode, text=True, check=True, timeout=60)
        consumed = subprocess.check_output([*kcat, "-C", "-q", "-c", "1"], text=True, timeout=60)
    if consumed.strip() != mode:
        sys.exit(f"{mode}: consumed {consumed!r}")
    print(f"Python, {mode}: produced and consumed")


if __name__ == "__main__":
    round_trip("ZooKeeper mode", KafkaContainer(sys.argv[1]))
    round_trip("KRaft mode", KafkaContainer(sys.argv[1]).with_kraft())
