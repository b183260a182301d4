"""Runs an instrumented binary under every important load, and merges its counts into the profile of deploy/optimize.sh.

The compiler optimises code that does not run here for size. It ranks the rest by counts, so loads that loop over every byte or
over tiny records have a fixed rate. They would otherwise outweigh the work for each request.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ..capacity.client import LightClient
from ..capacity.rows import ROWS
from . import cleaner
from .client import Client, Failed
from .clusters import BROKERS, Cluster, Ottla, run
from .keyed import programs
from .keyed.load import KeyedLoad
from .keyed.options import executable, positive
from .keyed.runner import await_condition, remove_files, start
from .measure import FLUSH, produced
from .ottla_alone import PROPERTIES, say
from .processes import Ended
from .runs import positive_number
from .workloads import ONE_BY_ONE, WORKLOADS, WorkloadsTurn

# Records per second, replicas, and the length as a multiple of --seconds.
KEYED_LOADS = ((500, BROKERS, 7), (5000, BROKERS, 10), (5000, 1, 3))
KEYED_PARTITIONS = 100
SATURATING_ROWS = ("16k-batches", "256k-batches", "keyed", "many-producers")
CODECS = ("gzip", "snappy", "lz4", "zstd")
TIMEOUT_SECONDS = 180


def issue_certificate(ottla: Path, work: Path) -> tuple[Path, Path]:
    """Returns a keystore for the TLS listeners, and the certificate of its CA."""
    authority, keystore = work / "authority", work / "broker.pem"
    run([ottla, "certificates", "create-authority", "--authority", authority], timeout=30)
    subject = ("--node", 1, "--host", "127.0.0.1")
    run([ottla, "certificates", "issue", "--authority", authority, *subject, "--out", keystore], timeout=30)
    return keystore, authority / "ca.pem"


class Training:
    def __init__(self, cluster: Cluster, load: Path, seconds: float) -> None:
        self.cluster, self.client, self.seconds = cluster, Client(load), seconds
        self.turn = WorkloadsTurn(cluster, self.client, seconds, say, keep=None)
        self.turn.warm_up_seconds = 0.5

    def run(self, keyed_load: Path, light_load: Path, ca_certificate: Path) -> None:
        self.client.call("ready", "--bootstrap", self.cluster.bootstrap, "--brokers", BROKERS, "--since", 0, timeout=TIMEOUT_SECONDS)
        for rate, replicas, multiple in KEYED_LOADS:
            self.keyed(keyed_load, rate, replicas, multiple * self.seconds)
        self.saturate(LightClient(light_load, self.cluster.base_port))
        self.records(ca_certificate)
        for name in ("100-partitions", "transactions", "offset-commits"):
            with self.topic(name, WORKLOADS[name].partitions):
                self.turn.measure(name)
        self.compaction()

    @contextmanager
    def topic(self, name: str, partitions: int = 1, flush: str = "fsync", **configs: object) -> Iterator[tuple[str, ...]]:
        """Yields the arguments with which bench/load reaches a new topic. Its removal overlaps the next load."""
        say(f"training: {name}")
        self.turn.create(name, partitions, FLUSH[flush], **configs)
        yield self.turn.at(name)
        self.client.call("delete-topic", *self.turn.at(name), timeout=TIMEOUT_SECONDS)

    def load(self, command: str, *arguments: object, share: float = 1) -> None:
        seconds = share * self.seconds
        figures = self.client.call(command, *arguments, *self.turn.window(seconds), timeout=seconds + TIMEOUT_SECONDS)
        if command == "produce":
            # Records that are acknowledged outside the window train the binary too.
            produced(figures | {"records": figures["records_sent"]})

    def keyed(self, program: Path, rate: int, replicas: int, seconds: float) -> None:
        say(f"training: {rate} keyed records per second, replication factor {replicas}")
        flags = [f"-create-replicas={replicas}", f"-config=min.insync.replicas={min(2, replicas)}"]
        load = KeyedLoad(program, self.cluster.bootstrap, f"keyed-{rate}-{replicas}", KEYED_PARTITIONS, rate, flags)
        try:
            load.await_ready()
            load.start_schedule()
            load.open_window()
            time.sleep(seconds)
            load.close_window()
        finally:
            load.kill()

    def saturate(self, client: LightClient) -> None:
        for row in SATURATING_ROWS:
            say(f"training: {row} at saturation")
            with client.running(row, BROKERS, ROWS[row].load) as load:
                time.sleep(self.seconds)
                load.check()
            client.delete(row)

    def records(self, ca_certificate: Path) -> None:
        with self.topic("single-records") as topic:
            self.load("produce", *topic, *ONE_BY_ONE)
        with self.topic("small-and-compressed") as topic:
            self.load("produce", *topic, "--rate", 100_000, "--record-bytes", 100, share=0.5)
            for codec in CODECS:
                self.load("produce", *topic, "--rate", 5000, "--compression", codec, share=0.5)
        with self.topic("large-batches") as topic:
            self.load("produce", *topic)
            self.load("consume", *topic)
        with self.topic("no-sync", 12, "page cache") as topic:
            self.load("produce", *topic, *ONE_BY_ONE, share=0.5)
            self.load("produce", *topic, share=0.5)
            self.load("consume", *topic, share=0.5)
        with self.topic("tls"):
            tls = ["--bootstrap", self.cluster.tls_bootstrap, "--topic", "tls"]
            tls += ["--property", "security.protocol=ssl", "--property", f"ssl.ca.location={ca_certificate}"]
            self.load("produce", *tls, *ONE_BY_ONE, share=0.5)
            self.load("produce", *tls, share=0.5)
            self.load("consume", *tls, share=0.5)

    def compaction(self) -> None:
        with self.topic("compaction", cleanup_policy="compact", segment_bytes=8 << 20, min_cleanable_dirty_ratio=0.01) as topic:
            self.client.call("fill", *topic, "--records", 200_000, "--keys", 20_000, "--record-bytes", 200, timeout=TIMEOUT_SECONDS)
            logs = [cleaner.Log(folder, "compaction") for folder in self.cluster.folder.glob("data/broker-*")]
            await_condition(self.cluster, "compact a topic", lambda: all(log.clean_up_to() for log in logs))


def stop_for_profiles(cluster: Cluster, folder: Path) -> list[Path]:
    """A process writes its counts only when it exits normally. The brokers stop first, because they need the controller for that."""
    profiles = []
    for nodes in (cluster.nodes["brokers"], cluster.nodes["controllers"]):
        for node in nodes:
            node.process.terminate()
        for node in nodes:
            code, profile = node.process.wait(TIMEOUT_SECONDS), folder / f"{node.pid}.profraw"
            if code != 0:
                node.check()
            if not profile.exists() or not profile.stat().st_size:
                raise Failed(f"{node.name} left no profile; train the binary of `deploy/optimize.sh instrument`")
            profiles.append(profile)
    return profiles


def train(options: argparse.Namespace, work: Path) -> None:
    keyed_load, light_load = programs.keyed_load(), programs.light_load()
    # Short commands inherit this too, and would otherwise write into the current directory.
    os.environ["LLVM_PROFILE_FILE"] = str(work / "%p.profraw")
    keystore, ca_certificate = issue_certificate(options.ottla, work)
    properties = PROPERTIES | {"log.cleaner.backoff.ms": "1000"}
    cluster = Ottla(work / "cluster", options.base_port, properties, options.ottla, controllers=1, keystore=keystore)
    try:
        try:
            start(cluster)
            Training(cluster, options.load, options.seconds).run(keyed_load, light_load, ca_certificate)
        finally:
            cluster.check()
        say("training: stopping the cluster")
        profiles = stop_for_profiles(cluster, work)
    finally:
        cluster.kill()
    run([options.llvm_profdata, "merge", "--output", options.out, *profiles], TIMEOUT_SECONDS)
    remove_files(cluster)


def main() -> int:
    parser = argparse.ArgumentParser(prog="training", description=__doc__)
    for flag in ("--ottla", "--load", "--llvm-profdata"):
        parser.add_argument(flag, type=executable, required=True)
    parser.add_argument("--out", type=Path, required=True)
    parser.add_argument("--seconds", type=positive_number, required=True)
    parser.add_argument("--base-port", type=positive, required=True)
    options = parser.parse_args()
    try:
        # /tmp is often in memory, where a sync never waits.
        with tempfile.TemporaryDirectory(prefix="ottla-training-", dir=os.environ.get("TMPDIR") or "/var/tmp") as work:
            train(options, Path(work).resolve())
    except (Failed, Ended, RuntimeError, OSError, subprocess.SubprocessError) as error:
        say(f"training failed: {str(error).replace('--base-port', 'TRAINING_PORT')}")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
