"""Starts one side's cluster, with the certificates and volumes of a setup."""

import argparse
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from ..compare.clusters import Cluster, Kafka, Ottla, run
from ..compare.keyed import programs, runner
from . import disks
from .client import LightClient
from .options import Side
from .rows import Setup

PORTS_PER_SIDE = 40
# Loop devices are sparse. This much beyond the records lets the journal and the disk reserve have their usual sizes.
SPARE_VOLUME_BYTES = 8 << 30
# Every side is paused while another runs.
SETTINGS = {"broker.session.timeout.ms": "3600000"}
# Kafka's default buffers are about as small as loopback's packets, which stalls it. With -1, the kernel sizes them.
KAFKA_SETTINGS = runner.KAFKA_SETTINGS | {f"{name}.buffer.bytes": "-1" for name in ("socket.send", "socket.receive", "replica.socket.receive")}
# Three brokers that share two cores carry more with fewer threads. A larger machine keeps Kafka's defaults.
if len(os.sched_getaffinity(0)) <= 2:
    KAFKA_SETTINGS |= {"num.io.threads": "2", "num.network.threads": "1"}


@dataclass
class Deployment:
    cluster: Cluster
    client: LightClient
    # A directory on each device: "disk", and "journal" if that has its own.
    volumes: dict[str, Path]
    topics: int = 0

    def new_topic_name(self) -> str:
        self.topics += 1
        return f"load{self.topics}"


def enable_tls(cluster: Cluster, ottla: Path, folder: Path) -> Path:
    """Encrypts every listener, including replication. Returns the CA's certificate."""
    authority = folder / "authority"
    run([ottla, "certificates", "create-authority", "--authority", authority], timeout=30)
    for node in range(1, cluster.brokers + 1):
        keystore = folder / f"{node}.pem"
        run([ottla, "certificates", "issue", "--authority", authority, "--node", node, "--host", "127.0.0.1", "--out", keystore], timeout=30)
        cluster.node_properties[f"broker-{node}"] = {
            "listener.security.protocol.map": "CONTROLLER:SSL,INTERNAL:SSL,PLAINTEXT:SSL",
            # Java would choose AES-256, which costs more.
            "ssl.cipher.suites": "TLS_AES_128_GCM_SHA256",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": keystore,
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": authority / "ca.pem",
        }
    return authority / "ca.pem"


@contextmanager
def deploy(side: Side, setup: Setup, options: argparse.Namespace, light_load: Path, work: Path) -> Iterator[Deployment]:
    with ExitStack() as cleanup:
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix=f"{side.name}-", dir=work)))
        volumes, settings = {"disk": folder}, SETTINGS | side.settings
        if setup.volumes == 2:
            # A loop device's writes also count against a limit on the disk below it, so the logs need a loop device too.
            sizes = {"disk": round(options.volume_mb_per_s * 1e6 * 2 * options.seconds), "journal": 0}
            volumes = {name: cleanup.enter_context(disks.loop_volume(folder / name, size + SPARE_VOLUME_BYTES)) for name, size in sizes.items()}
            settings["ottla.journal.dir"] = str(volumes["journal"])
        port = options.base_port + PORTS_PER_SIDE * options.sides.index(side)
        layout = {"brokers": setup.brokers, "controllers": 0}
        cluster: Cluster
        if side.is_kafka:
            cluster = Kafka(volumes["disk"], port, KAFKA_SETTINGS | settings, side.path, folder / "formatted", **layout)
            cluster.environment = dict(runner.KAFKA_ENVIRONMENT)
        else:
            cluster = Ottla(volumes["disk"], port, settings, side.path, **layout)
        ca_certificate = enable_tls(cluster, certificate_tool(options.sides), folder) if setup.tls else None
        try:
            runner.start(cluster)
            clients = [LightClient(light_load, port + broker, ca_certificate) for broker in range(setup.brokers)]
            runner.await_condition(cluster, "become ready", lambda: all(client.is_ready(setup.brokers) for client in clients))
            if setup.volumes:
                limits = options.volume_mb_per_s, options.volume_requests_per_s
                for node in cluster.all_nodes():
                    cleanup.enter_context(disks.write_limits(node.pid, list(volumes.values()), *limits))
            yield Deployment(cluster, clients[0], volumes)
        finally:
            cluster.kill()


def certificate_tool(sides: list[Side]) -> Path:
    return next((side.path for side in sides if not side.is_kafka), None) or programs.ottla()


def save_logs(deployment: Deployment, to: Path) -> None:
    shutil.copytree(deployment.cluster.folder / "logs", to, dirs_exist_ok=True)
