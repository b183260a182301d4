"""One node of each side. Only one runs at a time: the others are stopped with SIGSTOP, so that Kafka keeps its compiled code."""

import os
import resource
import signal
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from itertools import count
from pathlib import Path

from ..client import Failed
from ..clusters import Cluster, Floor, Kafka, Ottla, run
from ..keyed import runner
from ..keyed.load import KeyedLoad
from ..keyed.options import KAFKA
from ..measure import FLUSH
from ..processes import end_with_parent
from ..runs import Figures
from ..usage import CpuSample
from . import java_tools
from .java_tools import JavaTools
from .options import Side
from .rows import LARGE_BATCHES, Kind, Row

TOOL_TIMEOUT_SECONDS = 1800
CONSUMED_TOPIC = "consumed"
SETTINGS = {
    # Kafka's example configuration for one node has these two.
    "offsets.topic.replication.factor": "1",
    "group.initial.rebalance.delay.ms": "0",
    # The controller must not fence its broker for the time in which both were stopped.
    "broker.session.timeout.ms": "86400000",
}


def run_tool(command: list[str]) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=TOOL_TIMEOUT_SECONDS, preexec_fn=end_with_parent, check=False)
    if done.returncode != 0:
        raise Failed(f"{Path(command[0]).name} exited with code {done.returncode}: {(done.stdout + done.stderr).strip()[-600:]}")
    return done.stdout


def children_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


class System(ABC):
    def __init__(self, side: Side) -> None:
        self.side = side
        self.cluster: Cluster | None = None

    @abstractmethod
    def prepared(self, row: Row) -> AbstractContextManager[list[str]]:
        """Gives the row a running node and a topic, and yields the client's command."""

    def read_figures(self, row: Row, output: str) -> Figures:
        return java_tools.read_figures(row, output)

    def measure(self, row: Row) -> Figures:
        with self.prepared(row) as command:
            assert self.cluster
            groups = {"brokers": [node.pid for node in self.cluster.all_nodes()]}
            # The measurement must not pay for creating this topic, or for deleting the previous one.
            os.sync()
            before, client_before = CpuSample.take(groups), children_cpu_seconds()
            output = run_tool(command)
            after, client_seconds = CpuSample.take(groups), children_cpu_seconds() - client_before
        elapsed, used, jit_share = after.at - before.at, after.since(before), after.jit_share(before)
        return self.read_figures(row, output) | {
            "records": row.records,
            "record_bytes": row.record_bytes,
            "seconds": elapsed,
            # A JVM that runs for days has stopped compiling, so that time is left out.
            "cpu_seconds": used["brokers"] * (1 - jit_share),
            "jit_share": jit_share,
            "client_cores": client_seconds / elapsed,
            "stolen_cores": used["stolen"] / elapsed,
        }

    @contextmanager
    def running(self, cluster: Cluster) -> Iterator[None]:
        """Starts the node on its first use, and resumes it later."""
        try:
            if self.cluster is cluster:
                cluster.check()
                runner.signal_nodes(cluster, signal.SIGCONT)
            else:
                self.cluster = cluster
                runner.start(cluster, self.side.sync_delay_ms)
            yield
        finally:
            runner.signal_nodes(cluster, signal.SIGSTOP)

    def close(self) -> None:
        if self.cluster:
            self.cluster.kill()


class Broker(System):
    """Ottla or Kafka, as one process with both roles."""

    def __init__(self, side: Side, program: Path, folder: Path, port: int, tools: JavaTools, keyed_load: Path) -> None:
        super().__init__(side)
        self.tools, self.keyed_load = tools, keyed_load
        self.topic_numbers, self.is_filled = count(1), False
        settings = dict(SETTINGS)
        if side.syncs == (side.name == KAFKA):
            settings["log.flush.interval.messages"] = str(FLUSH["fsync" if side.syncs else "page cache"])
        self.node: Cluster
        if side.name == KAFKA:
            self.node = Kafka(folder, port, runner.KAFKA_SETTINGS | settings, program, folder / "formatted", brokers=1, controllers=0)
            self.node.environment = dict(runner.KAFKA_ENVIRONMENT)
        else:
            self.node = Ottla(folder, port, settings, program, brokers=1, controllers=0)

    @contextmanager
    def prepared(self, row: Row) -> Iterator[list[str]]:
        with self.running(self.node):
            if row.kind is Kind.CONSUME:
                self._fill_once(row)
                yield self.tools.command(row, self.node.bootstrap, CONSUMED_TOPIC)
                return
            topic = f"topic{next(self.topic_numbers)}"
            self._create(topic, row.partitions)
            yield self.tools.command(row, self.node.bootstrap, topic)
            run([self.keyed_load, "-bootstrap", self.node.bootstrap, "-topic", topic, "-delete"], runner.TIMEOUT_SECONDS)
            runner.await_condition(self.node, "delete its topic", lambda: not self.node.stores(topic))

    def _create(self, topic: str, partitions: int) -> None:
        """Returns when every partition has accepted a record. This is faster than starting a JVM for Kafka's own tool."""
        load = KeyedLoad(self.keyed_load, self.node.bootstrap, topic, partitions, flags=["-create-replicas=1", "-consume-only"])
        try:
            load.await_ready()
        finally:
            load.kill()

    def _fill_once(self, row: Row) -> None:
        if not self.is_filled:
            self._create(CONSUMED_TOPIC, row.partitions)
            fill = replace(LARGE_BATCHES.steady(), records=row.records)
            self.read_figures(fill, run_tool(self.tools.command(fill, self.node.bootstrap, CONSUMED_TOPIC)))
            self.is_filled = True


class Limit(System):
    """The floor in one of its modes for producers. It serves one fixed topic, so each measurement starts it anew."""

    def __init__(self, side: Side, program: Path, folder: Path, port: int, tools: JavaTools) -> None:
        super().__init__(side)
        self.program, self.folder, self.port, self.tools = program, folder, port, tools

    @contextmanager
    def prepared(self, row: Row) -> Iterator[list[str]]:
        floor = Floor(self.folder, self.port, self.program, 1, row.partitions, self.side.name)
        try:
            with self.running(floor):
                yield self.tools.command(row, floor.bootstrap, runner.TOPIC)
                floor.check()
        finally:
            floor.kill()
            runner.remove_files(floor)
