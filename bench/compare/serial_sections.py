"""Measures the CPU time of a broker's serial sections. One broker leads every partition, so each thread has one kind of work."""

import argparse
import math
import subprocess
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

from .client import Failed
from .clusters import Cluster, Ottla
from .keyed import programs, runner
from .keyed.options import positive
from .markdown import median_and_range, table
from .repeating_producer import Topic, record_batch
from .runs import PREPARE_ONLY, positive_number, touch_memory, work_directory
from .usage import task_usage
from .wire import Refused

PARTITIONS = 48
# The journal grows to its size during these, and they make the load count as sustained.
WARM_UP_REQUESTS = 500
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


def succeeds(request: Callable[[], None]) -> bool:
    try:
        request()
    except (Failed, Refused, ConnectionError):
        return False
    return True


def measure(cluster: Cluster, topic: Topic, gigabytes: float) -> Iterator[tuple[str, float]]:
    """Yields each section's CPU seconds per GB."""
    batch = record_batch(round(time.time() * 1000))
    runner.await_condition(cluster, f"create {topic.name}", lambda: succeeds(topic.create))
    runner.await_condition(cluster, f"accept records for {topic.name}", lambda: succeeds(lambda: topic.produce(batch, 1)))
    topic.produce(batch, WARM_UP_REQUESTS)
    requests = math.ceil(gigabytes * 1e9 / topic.bytes_per_request)
    touch_memory(gigabytes * 1e9 * topic.replicas)
    before, began = cpu_by_thread(cluster), time.monotonic()
    topic.produce(batch, requests)
    used = cpu_by_thread(cluster) - before
    print(f"{topic.name}: {gigabytes * 1000 / (time.monotonic() - began):.0f} MB/s", file=sys.stderr)
    for section, broker, threads in SECTIONS[topic.replicas]:
        if not used[broker, threads]:
            raise Failed(f"the threads {threads} of broker {broker} used no measurable CPU time; raise --gigabytes")
        yield section, used[broker, threads] / 1000 / gigabytes


def main() -> int:
    parser = argparse.ArgumentParser(prog="bench/serial-sections.sh", description=__doc__)
    parser.add_argument("--gigabytes", type=positive_number, default=1, help="the records of each measurement (1)")
    parser.add_argument("--rounds", type=positive, default=3, help="how often each section is measured (3)")
    parser.add_argument("--base-port", type=positive, default=15092, help="the first of 40 ports (15092)")
    options = parser.parse_args()
    costs: dict[str, list[float]] = defaultdict(list)
    try:
        with work_directory() as work:
            cluster = Ottla(work / "cluster", options.base_port, {}, programs.ottla(), brokers=3, controllers=1)
            if PREPARE_ONLY:
                return 0
            try:
                runner.start(cluster)
                for number in range(1, options.rounds + 1):
                    for replicas in SECTIONS:
                        topic = Topic(("127.0.0.1", options.base_port), f"round-{number}-replicas-{replicas}", PARTITIONS, replicas)
                        for section, cost in measure(cluster, topic, options.gigabytes):
                            costs[section].append(cost)
            finally:
                cluster.kill()
    except (Failed, Refused, OSError, RuntimeError, subprocess.SubprocessError) as error:
        print(f"bench/serial-sections.sh: {error}", file=sys.stderr)
        return 2
    lines = [[name, median_and_range(values), median_and_range([1000 / cost for cost in values])] for name, values in costs.items()]
    print(table(["Section", "CPU s/GB", "Saturates at, MB/s"], lines))
    return 0


if __name__ == "__main__":
    sys.exit(main())
