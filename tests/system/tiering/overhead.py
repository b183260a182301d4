"""Measures what cuts and verified evictions cost a healthy cluster whose store is a folder."""

import os
import re
import statistics
import tempfile
import time
from pathlib import Path

from confluent_kafka import Producer

from support.waiting import TIMEOUT
from tiering.tiered import FAST, TIERED, TieredCluster, send

SECONDS = 5
MEBIBYTES = 512


def summary(latencies):
    p99 = statistics.quantiles(latencies, n=100, method="inclusive")[98]
    return f"{len(latencies)} samples, median {statistics.median(latencies):.1f} ms, p99 {p99:.1f} ms, max {max(latencies):.1f} ms"


def sample(action):
    latencies, end = [], time.monotonic() + SECONDS
    while (began := time.monotonic()) < end:
        action()
        latencies.append((time.monotonic() - began) * 1000)
    return latencies


def set_task_interval(cluster, milliseconds):
    cluster.ottla("configs", "alter", "--cluster", "--set", f"remote.log.manager.task.interval.ms={milliseconds}")


def measure_cuts(cluster):
    cluster.create("ledger", [1, 2, 3], TIERED)
    producer, latencies = cluster.transactional("app"), {300_000: [], 1000: []}

    def transact():
        producer.begin_transaction()
        send(producer, "ledger", b"record")
        producer.commit_transaction(TIMEOUT)

    transact()
    for interval in list(latencies) * 3:
        set_task_interval(cluster, interval)
        latencies[interval] += sample(transact)
    print("transactions without cuts:", summary(latencies[300_000]))
    print("transactions with a cut every second:", summary(latencies[1000]))


def counter(cluster, name):
    pages = "".join(cluster.http_get(broker, "/metrics") for broker in cluster.brokers)
    return sum(map(float, re.findall(rf"^ottla_tier_{name}_bytes_total\S* (\S+)", pages, re.MULTILINE)))


def cpu_seconds(cluster):
    fields = Path(f"/proc/{cluster.processes[1].pid}/stat").read_text().split()
    return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def measure_eviction(cluster):
    cluster.create("bulk", [1, 2, 3], TIERED)
    producer, value = Producer(cluster.client | {"linger.ms": 0}), os.urandom(1 << 19)
    for _ in range(2 * MEBIBYTES):
        send(producer, "bulk", value)
    cluster.wait_for_column("bulk", "tiered_end")
    began, cpu, downloaded = time.monotonic(), cpu_seconds(cluster), counter(cluster, "downloaded")
    cluster.alter("bulk", "local.retention.ms=1")
    cluster.wait_for_column("bulk", "local_start")
    seconds, cpu = time.monotonic() - began, cpu_seconds(cluster) - cpu
    ratio = (counter(cluster, "downloaded") - downloaded) / (MEBIBYTES << 20)
    print(f"evicting {MEBIBYTES} MiB from three replicas: {seconds:.1f} s, {cpu:.2f} CPU s on the leader, {ratio:.3f} downloads per byte")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="ottla-tiering-") as store:
        settings = FAST | {"ottla.tier.url": store, "ottla.tier.upload.interval.ms": 5000, "ottla.tier.delete.delay.ms": 3_600_000}
        with TieredCluster(3, settings=settings | {"transaction.state.log.num.partitions": 3}) as running:
            running.wait_for_store()
            measure_cuts(running)
            measure_eviction(running)
