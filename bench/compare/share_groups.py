"""Measures the broker CPU time that a share group costs, with kafka-share-consumer-perf-test.

Three brokers hold a topic with three partitions and three replicas. Each round reads it from the start with a new group, in
`record_limit` mode. The first rounds of each size are not counted, because Kafka's JIT compiler needs minutes on a small
machine. Both systems run with their default durability: Ottla syncs acknowledgements to disk before it confirms them, and
Kafka does not.
"""

import argparse
import os
import statistics
import tempfile
import uuid
from pathlib import Path

from .clusters import Cluster, Kafka, Ottla, run
from .measure import machine
from .runs import refuse_used_ports

TOPIC = "jobs"
TIMEOUT_SECONDS = 1800


class Benchmark:
    """One running cluster."""

    def __init__(self, cluster: Cluster, arguments: argparse.Namespace) -> None:
        self.cluster, self.arguments = cluster, arguments

    def tool(self, main: str, *options: object) -> str:
        java = ["java", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", f"{self.arguments.tools}/*"]
        return str(run([*java, main, "--bootstrap-server", self.cluster.bootstrap, *options], timeout=TIMEOUT_SECONDS))

    def fill(self, records: int) -> None:
        self.tool("org.apache.kafka.tools.TopicCommand", "--create", "--topic", TOPIC, "--partitions", 3, "--replication-factor", 3)
        size = ["--num-records", records, "--record-size", self.arguments.record_bytes]
        self.tool("org.apache.kafka.tools.ProducerPerformance", "--topic", TOPIC, "--throughput", -1, *size)

    def broker_cpu_seconds(self) -> float:
        stats = [Path(f"/proc/{node.pid}/stat").read_text().rpartition(")")[2].split() for node in self.cluster.nodes["brokers"]]
        return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")

    def consume(self, per_fetch: int, records: int) -> tuple[float, float]:
        """Returns the records per broker CPU-second, and per second."""
        group = uuid.uuid4().hex
        entity = ["--entity-type", "groups", "--entity-name", group]
        self.tool("org.apache.kafka.tools.ConfigCommand", "--alter", *entity, "--add-config", "share.auto.offset.reset=earliest")
        options = ["--topic", TOPIC, "--group", group, "--num-records", records, "--threads", self.arguments.consumers]
        options += ["--command-property", f"max.poll.records={per_fetch}", "--command-property", "share.acquire.mode=record_limit"]
        # The tool's timeout limits the whole run.
        options += ["--timeout", TIMEOUT_SECONDS * 1000 // 2, "--hide-header"]
        before = self.broker_cpu_seconds()
        output = self.tool("org.apache.kafka.tools.ShareConsumerPerformance", *options)
        used = self.broker_cpu_seconds() - before
        # The last columns are the records per second, the records and the milliseconds.
        rate, consumed, _ = (float(column) for column in output.strip().splitlines()[-1].split(",")[-3:])
        if consumed < records:
            raise RuntimeError(f"{self.cluster.name} delivered only {consumed:.0f} of {records} records: {output}")
        return consumed / used, rate

    def measure(self) -> dict[int, float]:
        sizes = {1: self.arguments.single_records, 500: self.arguments.records}
        self.fill(max(sizes.values()))
        medians = {}
        for per_fetch, records in sizes.items():
            rounds = []
            for number in range(1, self.arguments.warm_up_rounds + self.arguments.rounds + 1):
                rounds.append(self.consume(per_fetch, records))
                print(f"  round {number}: {rounds[-1][0]:,.0f}", flush=True)
            costs, rates = zip(*rounds[self.arguments.warm_up_rounds :], strict=True)
            medians[per_fetch] = statistics.median(costs)
            print(
                f"{self.cluster.name}, {per_fetch} per fetch: {medians[per_fetch]:,.0f} records per broker CPU-second"
                f" ({min(costs):,.0f} to {max(costs):,.0f}), {statistics.median(rates):,.0f} records/s",
                flush=True,
            )
        return medians


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ottla", required=True)
    parser.add_argument("--kafka", required=True, help="the folder of the Kafka broker's jars")
    parser.add_argument("--tools", required=True, help="the folder of the jars of Kafka's tools")
    parser.add_argument("--systems", nargs="+", choices=["ottla", "kafka"], default=["ottla", "kafka"])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--warm-up-rounds", type=int, default=8)
    parser.add_argument("--consumers", type=int, default=6)
    parser.add_argument("--record-bytes", type=int, default=100)
    parser.add_argument("--records", type=int, default=5_000_000, help="per round at 500 records per fetch")
    parser.add_argument("--single-records", type=int, default=30_000, help="per round at 1 record per fetch")
    parser.add_argument("--base-port", type=int, default=29_400)
    arguments = parser.parse_args()
    print(machine(), flush=True)
    results = {}
    for system in arguments.systems:
        with tempfile.TemporaryDirectory(prefix="ottla-bench-") as folder:
            cluster: Cluster
            if system == "ottla":
                cluster = Ottla(folder, arguments.base_port, {}, arguments.ottla, controllers=1)
            else:
                cluster = Kafka(folder, arguments.base_port, {}, arguments.kafka, Path(folder) / "formatted", controllers=1)
            refuse_used_ports(cluster)
            try:
                cluster.start()
                results[system] = Benchmark(cluster, arguments).measure()
            finally:
                cluster.kill()
    if len(results) > 1:
        for per_fetch, ours in results["ottla"].items():
            print(f"{per_fetch} per fetch: {ours / results['kafka'][per_fetch]:.1f} times Kafka's records per broker CPU-second")


if __name__ == "__main__":
    main()
