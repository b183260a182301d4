"""Two clusters with the mirror link `dr`, and the name by which clients find the primary."""

import json
import subprocess
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

from support.launcher import Launcher, http_get
from support.site import CLIENT_LOG
from support.waiting import TIMEOUT, wait_for

KEY = "ottla.clients.turned.away"
NAME = "kafka.test"
PARTITIONS = 3
# Each user's password is its name.
USER, LINK_USER = "app", "link"


class Cluster(Launcher):
    """Broker N has the address 127.0.NETWORK.N, and the first is also the controller.

    Clients use TLS and SCRAM on `port`, which both clusters share, because a name leads only to addresses.
    """

    def __init__(self, network: int, brokers: int, port: int, authority: Path) -> None:
        super().__init__()
        self.hosts = {node: f"127.0.{network}.{node}" for node in range(1, brokers + 1)}
        self.port, self.authority = port, authority
        self.plain_port, self._internal_port, self._controller_port = (self.reserve_port() for _ in range(3))
        self.address = f"{self.hosts[1]}:{self.plain_port}"

    def launch(self) -> None:
        cluster_id = self.ottla("random-cluster-id").strip()
        names = [f"--host={host}" for host in (NAME, *self.hosts.values())]
        self.ottla("certificates", "issue", "--authority", self.authority, "--node", 1, *names, "--out", self.root / "node.pem")
        for node in self.hosts:
            self.ottla("format", f"--cluster-id={cluster_id}", "--config", self.write_properties(str(node), self._settings(node)))
            self.start(node)
        self.wait_until_ready()
        for user in (USER, LINK_USER):
            self.add_user(user)

    def _settings(self, node: int) -> dict[str, object]:
        host, factor = self.hosts[node], min(len(self.hosts), 3)
        listeners = f"CLIENTS://{host}:{self.port},PLAINTEXT://{host}:{self.plain_port},INTERNAL://{host}:{self._internal_port}"
        return {
            "node.id": node,
            "process.roles": "broker,controller" if node == 1 else "broker",
            "log.dirs": self.root / f"node-{node}",
            "listeners": listeners + (f",CONTROLLER://{host}:{self._controller_port}" if node == 1 else ""),
            "listener.security.protocol.map": "CLIENTS:SASL_SSL,PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "inter.broker.listener.name": "INTERNAL",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@{self.hosts[1]}:{self._controller_port}",
            "listener.name.clients.ssl.keystore.type": "PEM",
            "listener.name.clients.ssl.keystore.location": self.root / "node.pem",
            "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "auto.create.topics.enable": "false",
            # The large clusters measure pauses, so they keep the default.
            **({"group.initial.rebalance.delay.ms": 0} if len(self.hosts) <= 3 else {}),
            "default.replication.factor": factor,
            "offsets.topic.num.partitions": factor,
            "offsets.topic.replication.factor": factor,
            "transaction.state.log.num.partitions": factor,
            "transaction.state.log.replication.factor": factor,
            "transaction.state.log.min.isr": min(factor, 2),
        }

    def start(self, node: int) -> None:
        self.spawn(node, self.root / f"{node}.properties")

    def wait_until_ready(self) -> None:
        def is_ready(node: int) -> bool:
            assert self.is_running(node), self.log(node)
            return http_get(f"{self.hosts[node]}:{self.plain_port}", "/readyz") is not None

        wait_for("the brokers to be ready", lambda: all(map(is_ready, self.hosts)))

    def ottla(self, *arguments: object, succeeds: bool | None = True, text: str = "") -> str:
        """Runs a command against this cluster, and returns all of its output. `succeeds=None` accepts any exit code."""
        result = self.run(arguments, self.address, text)
        assert succeeds in (None, result.returncode == 0), f"{result.args} exited with {result.returncode}: {result.stdout}{result.stderr}"
        return result.stdout + result.stderr

    def add_user(self, user: str) -> None:
        self.ottla("users", "set-password", user, "--mechanism", "SCRAM-SHA-512", text=user)

    def create(self, *topics: str) -> None:
        for topic in topics:
            self.ottla("topics", "create", topic, "--partitions", PARTITIONS)

    def link_config(self) -> Path:
        """The client properties of a link from this cluster. Its own `client.id` must not get it turned away."""
        module = "org.apache.kafka.common.security.scram.ScramLoginModule"
        settings = {
            "bootstrap.servers": ",".join(f"{host}:{self.port}" for host in self.hosts.values()),
            "client.id": "standby",
            "security.protocol": "SASL_SSL",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self.authority / "ca.pem",
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.jaas.config": f'{module} required username="{LINK_USER}" password="{LINK_USER}";',
        }
        path = self.root / "link.properties"
        return path if path.exists() else self.write_properties(path.stem, settings)

    def _call(self, method: str) -> dict[str, Any]:
        url = f"http://{self.address}/api/ottla.v1.Admin/{method}"
        request = urllib.request.Request(url, b"{}", {"Content-Type": "application/json", "Ottla-Console": "1"})
        with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
            return json.load(response)

    def has_fenced_broker(self) -> bool:
        return any(broker.get("fenced") for broker in self._call("ListBrokers")["brokers"])

    def clients(self) -> list[dict[str, Any]]:
        return self._call("ListClients").get("clients", [])

    def mirror_state(self) -> dict[str, Any]:
        return self._call("DescribeMirrorLinks")

    def turned_away(self) -> str:
        return self.mirror_state()["clientsTurnedAway"]

    def link(self) -> dict[str, Any]:
        """The description of this cluster's link. It is empty without one."""
        return next(iter(self.mirror_state().get("links", [])), {})

    def metric(self, name: str) -> float:
        """The sum over the brokers."""
        pages = (http_get(f"{host}:{self.plain_port}", "/metrics") or "" for host in self.hosts.values())
        return sum(float(line.split()[-1]) for page in pages for line in page.splitlines() if line.startswith(name))

    def read(self, topic: str, partitions: int = PARTITIONS) -> list[list[str]]:
        """The committed values of each partition."""
        settings = {"bootstrap.servers": self.address, "logger": CLIENT_LOG, "group.id": "reader", "enable.auto.commit": False}
        consumer = Consumer(settings | {"enable.partition.eof": True, "fetch.wait.max.ms": 10})
        values: list[list[str]] = [[] for _ in range(partitions)]
        unfinished = set(range(partitions))
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in unfinished])
        while unfinished:
            record = consumer.poll(TIMEOUT)
            assert record is not None, f"{topic} was not read to its end"
            if record.error():
                assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
                unfinished.discard(record.partition())
            else:
                values[record.partition()].append(record.value().decode())
        consumer.close()
        return values


class ClusterPair:
    """`primary` and `standby` follow the roles. `hosts` is the name server of the clients."""

    def __init__(self, primary: Cluster, standby: Cluster, folder: Path) -> None:
        self.primary, self.standby, self.folder = primary, standby, folder
        self.hosts = folder / "hosts"
        self.hosts.touch()
        self.name_changes: list[float] = []
        self.point_name_at(primary)

    def point_name_at(self, cluster: Cluster) -> None:
        self.name_changes.append(time.monotonic())
        # The file is bind-mounted, so it must be overwritten in place. Its length stays the same.
        with self.hosts.open("r+") as file:
            file.write("127.0.0.1 localhost\n" + "".join(f"{host} {NAME}\n" for host in cluster.hosts.values()))

    def create_link(self, *options: object) -> None:
        self.standby.ottla("mirror", "create", "dr", "--source-config", self.primary.link_config(), *options)
        self.wait_for_link()

    def wait_for_link(self) -> None:
        wait_for("the link to run", lambda: (link := self.standby.link()).get("state") == "mirroring" and not link.get("problems"))

    def command(self, verb: str, *options: object) -> list[str]:
        """`reverse` or `failback`, with TLS and SCRAM to both clusters."""
        ours, theirs = self.standby.link_config(), self.primary.link_config()
        files = ["--command-config", ours, "--reverse-config", ours, "--peer-command-config", theirs]
        return list(map(str, [self.standby.binary, "mirror", verb, "dr", *files, *options]))

    def run(self, verb: str, *options: object, status: int = 0) -> str:
        result = subprocess.run(self.command(verb, *options), capture_output=True, text=True, timeout=2 * TIMEOUT, check=False)
        print(f"$ ottla mirror {verb} dr", *options, f"\n{result.stdout}{result.stderr}", end="")
        assert result.returncode == status
        return result.stdout + result.stderr

    def swap_roles(self) -> None:
        """Does what the operator must do after a reversal."""
        self.primary, self.standby = self.standby, self.primary
        self.point_name_at(self.primary)
        assert (self.primary.turned_away(), self.standby.turned_away()) == ("false", "true")
        self.wait_for_link()


@contextmanager
def cluster_pair(brokers: int = 1) -> Iterator[ClusterPair]:
    with ExitStack() as stack:
        shared = stack.enter_context(Launcher())
        authority, port = shared.root / "ca", shared.reserve_port()
        shared.run(["certificates", "create-authority", "--authority", authority], "").check_returncode()
        east, west = (stack.enter_context(Cluster(network, brokers, port, authority)) for network in (1, 2))
        yield ClusterPair(east, west, shared.root)
