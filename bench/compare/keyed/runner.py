"""Gives each measurement a cluster and a load. Only one cluster runs at a time."""

import argparse
import os
import shutil
import signal
import socket
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from support.waiting import wait_for

from ..client import Failed
from ..clusters import Cluster, Floor, Kafka, Ottla, run
from ..measure import RECORD_BYTES
from ..runs import Figures, refuse_used_ports
from ..usage import disk_written_bytes
from . import programs, window
from .librdkafka_load import LibrdkafkaLoad
from .load import KeyedLoad
from .options import KAFKA, WRITE_THROUGH_FLOOR, Row, Side

# The floor serves only this topic.
TOPIC = "keyed"
TIMEOUT_SECONDS = 120
UNTIMED_SECONDS = 15
REMOVAL_THREADS = 64
# A compiler thread that exits would take its CPU time out of the JIT's share.
KAFKA_ENVIRONMENT = {"JDK_JAVA_OPTIONS": "-XX:-UseDynamicNumberOfCompilerThreads"}
KAFKA_SETTINGS = {
    # The controller must not fence brokers for the time in which they were all stopped.
    "broker.session.timeout.ms": "86400000",
    # By default, Kafka removes no deleted topic in its first 30 s.
    "log.initial.task.delay.ms": "500",
}


def await_condition(cluster: Cluster, what: str, condition: Callable[[], bool]) -> None:
    """Raises Ended if a node ends meanwhile."""
    wait_for(f"{cluster.name} to {what}", lambda: condition() or cluster.check(), TIMEOUT_SECONDS, pause=0.05)


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def start(cluster: Cluster, sync_delay_ms: float | None = None) -> None:
    refuse_used_ports(cluster)
    library = str(programs.slow_sync()) if sync_delay_ms else None
    if sync_delay_ms:
        cluster.environment |= {"LD_PRELOAD": library, "SYNC_DELAY_US": str(round(sync_delay_ms * 1000))}
    cluster.start()
    await_condition(cluster, "listen", lambda: all(is_listening(cluster.base_port + i) for i in range(cluster.brokers)))
    if library and not all(library in Path(f"/proc/{node.pid}/maps").read_text() for node in cluster.all_nodes()):
        raise Failed(f"{cluster.name} did not load {library}, so its syncs cannot be delayed; use a dynamically linked binary")


def signal_nodes(cluster: Cluster, number: signal.Signals) -> None:
    for node in cluster.all_nodes():
        node.process.send_signal(number)


def remove_files(cluster: Cluster) -> None:
    """On a file system that discards freed blocks, each removal waits for the disk. Threads overlap those waits."""
    with ThreadPoolExecutor(REMOVAL_THREADS) as pool:
        list(pool.map(lambda path: shutil.rmtree(path) if path.is_dir() else path.unlink(), cluster.folder.glob("data/*/*")))
    shutil.rmtree(cluster.folder)


class Runner:
    """Ottla and the floor start anew for each measurement. Kafka keeps its compiled code, and is stopped in between."""

    def __init__(self, options: argparse.Namespace, work: Path) -> None:
        self.options, self.work = options, work
        self.keyed_load = programs.keyed_load()
        self.servers = {side.name: programs.server(side) for side in options.sides}
        if options.sync_delay_ms:
            programs.slow_sync()
        self.kafka: Cluster | None = None

    def measure(self, side: Side, row: Row, what: str) -> Figures:
        with self._running_cluster(side, row) as cluster:
            load = self._new_load(cluster, side, row)
            try:
                load.await_ready()
                # The window must not pay for creating this topic, or for deleting the previous one.
                os.sync()
                written_before = disk_written_bytes(self.work)
                load.start_schedule()
                time.sleep(self.options.warm_up_seconds)
                figures = window.KINDS[what](cluster, load, self.window_seconds(what))
                if what == "timed" and written_before is not None:
                    # Bytes are counted from sync to sync, so that a write that is deferred beyond the window still counts.
                    os.sync()
                    written = (disk_written_bytes(self.work) or 0) - written_before
                    figures["disk_bytes_per_byte"] = written / (figures["total_records"] * RECORD_BYTES * cluster.brokers)
                return figures
            finally:
                load.kill()
                cluster.check()

    def window_seconds(self, what: str) -> float:
        """Only a timed window has to include checkpoints."""
        return float(self.options.seconds if what == "timed" else min(self.options.seconds, UNTIMED_SECONDS))

    def close(self) -> None:
        if self.kafka:
            self.kafka.kill()

    @contextmanager
    def _running_cluster(self, side: Side, row: Row) -> Iterator[Cluster]:
        cluster = self.kafka if side.name == KAFKA and self.kafka else self._new_cluster(side, row)
        try:
            if cluster is self.kafka:
                signal_nodes(cluster, signal.SIGCONT)
            else:
                start(cluster, self.options.sync_delay_ms)
                if side.name == KAFKA:
                    self.kafka = cluster
            yield cluster
        except Exception:
            if (cluster.folder / "logs").exists():
                shutil.copytree(cluster.folder / "logs", self.options.out / f"logs-{cluster.folder.name}", dirs_exist_ok=True)
            raise
        except BaseException:
            self.close()
            self.kafka = None
            raise
        finally:
            if cluster is self.kafka:
                self._suspend(cluster)
            else:
                cluster.kill()
                remove_files(cluster)

    def _suspend(self, kafka: Cluster) -> None:
        try:
            kafka.check()
            if kafka.stores(TOPIC):
                run([self.keyed_load, "-bootstrap", kafka.bootstrap, "-topic", TOPIC, "-delete"], TIMEOUT_SECONDS)
                await_condition(kafka, "delete its topic", lambda: not kafka.stores(TOPIC))
        finally:
            signal_nodes(kafka, signal.SIGSTOP)

    def _new_cluster(self, side: Side, row: Row) -> Cluster:
        folder = Path(tempfile.mkdtemp(prefix=f"{side.name}-", dir=self.work))
        server, port, nodes = self.servers[side.name], self.options.base_port, self.options.nodes
        layout = {"brokers": nodes, "controllers": 0 if nodes == 1 else 1}
        if side.name == KAFKA:
            cluster = Kafka(folder, port + 100, KAFKA_SETTINGS | side.broker_settings, server, folder / "formatted", **layout)
            cluster.environment = dict(KAFKA_ENVIRONMENT)
            return cluster
        if side.is_floor:
            return Floor(folder, port, server, nodes, row.partitions, "write-through" if side.name == WRITE_THROUGH_FLOOR else None)
        return Ottla(folder, port, side.broker_settings, server, **layout)

    def _new_load(self, cluster: Cluster, side: Side, row: Row) -> KeyedLoad:
        flags = []
        if not side.is_floor:
            settings = {"min.insync.replicas": str(min(2, cluster.brokers))} | side.topic_settings
            flags = [f"-create-replicas={cluster.brokers}", *(f"-config={key}={value}" for key, value in settings.items())]
        if self.options.librdkafka:
            return LibrdkafkaLoad(self.options.librdkafka, self.keyed_load, cluster.bootstrap, TOPIC, row, flags)
        return KeyedLoad(self.keyed_load, cluster.bootstrap, TOPIC, row.partitions, row.rate, flags)
