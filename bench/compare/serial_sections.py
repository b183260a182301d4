"""Measures the CPU time of a broker's serial sections. One broker leads every partition, so each thread has one kind of work."""

import argparse
import subprocess
import sys
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from .client import Failed
from .clusters import Cluster, Ottla
from .kafka_tools.java_tools import JAVA, JavaTools, read_figures
from .kafka_tools.rows import Kind, Row
from .kafka_tools.systems import run_tool
from .keyed import programs, runner
from .keyed.options import positive
from .markdown import median_and_range, table
from .runs import PREPARE_ONLY, positive_number, touch_memory, work_directory
from .usage import task_usage

PARTITIONS = 48
# One record fills a default batch. The producer then has little work, and the broker's groups are as large as near its limit.
RECORD_BYTES = 16_000
WORKERS, COMMIT = "ottla-worker", "ottla-commit-0"
# For each number of replicas: a section's name, its broker and its threads.
SECTIONS = {
    1: [("A log directory's commit thread", 1, COMMIT), ("A client connection", 1, WORKERS)],
    3: [("A client connection and both streams of a leader", 1, WORKERS), ("A follower's stream", 2, WORKERS)],
}


def cpu_by_thread(cluster: Cluster) -> Counter[tuple[int, str]]:
    """Returns the CPU milliseconds by broker id and thread name."""
    used: Counter[tuple[int, str]] = Counter()
    for broker in range(1, cluster.brokers + 1):
        for task in Path(f"/proc/{cluster.broker(broker).pid}/task").iterdir():
            # A thread may exit after the directory was listed.
            with suppress(FileNotFoundError, ProcessLookupError):
                name, seconds = task_usage(task)
                used[broker, name] += round(seconds * 1000)
    return used


def measure(cluster: Cluster, tools: JavaTools, topic: str, replicas: int, row: Row) -> Iterator[tuple[str, float]]:
    """Yields each section's CPU seconds per GB."""
    assignment = ",".join([":".join(str(broker + 1) for broker in range(replicas))] * PARTITIONS)
    arguments = ["--bootstrap-server", cluster.bootstrap, "--create", "--topic", topic, "--replica-assignment", assignment]
    run_tool([*JAVA, "-cp", f"{tools.jars}/*", "org.apache.kafka.tools.TopicCommand", *arguments])
    gigabytes = row.records * row.record_bytes / 1e9
    touch_memory(gigabytes * 1e9 * replicas)
    before = cpu_by_thread(cluster)
    rate = read_figures(row, run_tool(tools.command(row, cluster.bootstrap, topic)))["mb_per_second"]
    used = cpu_by_thread(cluster) - before
    print(f"{topic}: {rate:.0f} MB/s", file=sys.stderr)
    for section, broker, threads in SECTIONS[replicas]:
        if not used[broker, threads]:
            raise Failed(f"the threads {threads} of broker {broker} used no measurable CPU time; raise --gigabytes")
        yield section, used[broker, threads] / 1000 / gigabytes


def main() -> int:
    parser = argparse.ArgumentParser(prog="bench/serial-sections.sh", description=__doc__)
    parser.add_argument("--gigabytes", type=positive_number, default=1, help="the records of each measurement (1)")
    parser.add_argument("--rounds", type=positive, default=3, help="how often each section is measured (3)")
    parser.add_argument("--base-port", type=positive, default=15092, help="the first of 40 ports (15092)")
    options = parser.parse_args()
    row = Row("", Kind.PRODUCE, PARTITIONS, RECORD_BYTES, max(100, round(options.gigabytes * 1e9 / RECORD_BYTES)), is_steady=True)
    costs: dict[str, list[float]] = defaultdict(list)
    try:
        with work_directory() as work:
            tools = JavaTools(programs.kafka_tools(), work)
            cluster = Ottla(work / "cluster", options.base_port, {}, programs.ottla(), brokers=3, controllers=1)
            if PREPARE_ONLY:
                return 0
            try:
                runner.start(cluster)
                for number in range(1, options.rounds + 1):
                    for replicas in SECTIONS:
                        for section, cost in measure(cluster, tools, f"round-{number}-replicas-{replicas}", replicas, row):
                            costs[section].append(cost)
            finally:
                cluster.kill()
    except (Failed, OSError, RuntimeError, subprocess.SubprocessError) as error:
        print(f"bench/serial-sections.sh: {error}", file=sys.stderr)
        return 2
    lines = [[name, median_and_range(values), median_and_range([1000 / cost for cost in values])] for name, values in costs.items()]
    print(table(["Section", "CPU s/GB", "Saturates at, MB/s"], lines))
    return 0


if __name__ == "__main__":
    sys.exit(main())
