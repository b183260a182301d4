"""The brokers and controllers of a run. Ottla and Kafka get the same configuration files."""

import os
import signal
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from support.launcher import Launcher, node_settings
from support.waiting import wait_for

from .network import MACHINES, Loopback, Switch, address, host_name, serve_names

CLIENT_PORT, _INTERNAL_PORT, _CONTROLLER_PORT = 9092, 9093, 9094
BOOTSTRAP = ",".join(f"{address(machine)}:{CLIENT_PORT}" for machine in MACHINES)
_CLUSTER_ID = "4L6g3nShT-eMCtK--X86sw"
_LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="p" user_node="p";'


@dataclass(frozen=True)
class System:
    """The commands of a system, and the text by which its log reports an event."""

    format: list[str]
    server: list[str]
    elected: str
    fenced: str


def java(*arguments: str) -> list[str]:
    small = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]
    logging = ["-Dorg.slf4j.simpleLogger.showDateTime=true", "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS"]
    return ["java", *small, *logging, "-cp", f"{os.environ['KAFKA_JARS']}/*", *arguments]


def kafka() -> System:
    storage = java("kafka.tools.StorageTool", "format")
    return System(storage, java("kafka.Kafka"), "Becoming the active controller at epoch", "Fencing broker")


def ottla(other_binary: Path | None = None) -> System:
    binary = str(other_binary or os.environ["OTTLA_BIN"])
    return System([binary, "format"], [binary, "server", "--config"], ": active controller epoch=", "fencing a broker")


@dataclass(frozen=True)
class Environment:
    slow_lookups: bool = False
    sync_ms: int = 0
    # Whether a node's syncs are fast until `Cluster.slow_syncs_down`.
    syncs_begin_fast: bool = False
    round_trip_ms: int = 0
    tls_and_sasl: bool = False
    can_unplug: bool = False
    separate_controllers: bool = False
    settings: Sequence[str] = ()
    broker_machines: Sequence[int] = MACHINES
    controller_machines: Sequence[int] = MACHINES
    # By node. Other nodes keep their data in the run's folder.
    log_dirs: Mapping[int, Sequence[Path]] = field(default_factory=dict)
    # The nodes that run an earlier release. It formats every node, so that all of them support the feature levels.
    earlier_release: Mapping[int, System] = field(default_factory=dict)


class Cluster(Launcher):
    """Broker N runs on machine N. It is also a controller, unless the separate controller 100 + N runs beside it."""

    def __init__(self, system: System, environment: Environment, folder: Path) -> None:
        super().__init__(root=folder)
        self.controllers = [machine + 100 * environment.separate_controllers for machine in environment.controller_machines]
        self.nodes = sorted({*environment.broker_machines, *self.controllers})
        needs_switch = environment.round_trip_ms or environment.can_unplug
        self.network = Switch(environment.round_trip_ms / 1000) if needs_switch else Loopback()
        self._system, self._environment = system, environment
        self._variables = dict(os.environ)
        serve_names(folder, environment.slow_lookups)
        if environment.sync_ms:
            library = folder / "slow-sync.so"
            run_command("cc", "-shared", "-fPIC", "-o", library, Path(__file__).parent.parent / "slow-sync.c")
            self._variables |= {"LD_PRELOAD": str(library), "SYNC_DELAY_US": str(environment.sync_ms * 1000)}
        common = self._set_up_security() if environment.tls_and_sasl else {}
        common |= dict(setting.partition("=")[::2] for setting in environment.settings)
        self._configs = {n: self.write_properties(f"node-{n}", self._settings(n) | common) for n in self.nodes}
        oldest = next(iter(environment.earlier_release.values()), system)
        for config in self._configs.values():
            run_command(*oldest.format, "--cluster-id", _CLUSTER_ID, "--config", config)

    def start(self, *nodes: int) -> None:
        for node in nodes:
            system = self._environment.earlier_release.get(node, self._system)
            command = [*self.network.command_prefix(node % 100), *system.server]
            switch = {"SYNC_DELAY_SWITCH": str(self._sync_switch(node))} if self._environment.syncs_begin_fast else {}
            # With autogroups, Linux shares the CPUs between sessions, so busy clients cannot starve a node.
            self.spawn(node, self._configs[node], command, env=self._variables | switch, start_new_session=True)

    def kill(self, *nodes: int, signal_number: int = signal.SIGKILL) -> None:
        """Forgets the nodes first, so that `brokers` on another thread does not take their end for a failure."""
        processes = [self.processes.pop(node) for node in nodes]
        for process in processes:
            process.send_signal(signal_number)
        for process in processes:
            process.wait()

    def stop(self, node: int) -> None:
        """Returns when the node has ended its controlled shutdown."""
        process = self.processes.pop(node)
        process.terminate()
        try:
            wait_for(f"node {node} to stop", lambda: process.poll() is not None, pause=0.05)
        finally:
            process.kill()

    def send_signal(self, node: int, number: signal.Signals) -> None:
        self.processes[node].send_signal(number)

    def slow_syncs_down(self, node: int) -> None:
        self._sync_switch(node).touch()

    def close(self) -> None:
        self.kill(*self.processes)

    def brokers(self) -> list[int]:
        """The brokers that have not been killed. Raises ChildProcessError if a node has ended by itself."""
        running = dict(self.processes)
        for node, process in running.items():
            if process.poll() is not None and node in self.processes:
                errors = [line for line in self.log(node).splitlines() if "ERROR" in line]
                raise ChildProcessError(f"node {node} ended with {process.returncode}; first errors: {errors[:2]}")
        return [node for node in self._environment.broker_machines if node in running]

    def elections(self) -> list[tuple[int, int]]:
        """The epoch and the node of each controller that has become active, in order."""
        return sorted(
            (int(rest.split(maxsplit=1)[0].rstrip(",")), node)
            for node in self.controllers
            for rest in self.log(node).split(self._system.elected)[1:]
        )

    def active_controller(self) -> int:
        return self.elections()[-1][1]

    def fencings(self) -> int:
        return self.count_logged(self._system.fenced, *self.controllers)

    def count_logged(self, text: str, *nodes: int) -> int:
        return sum(log.read_text().count(text) for log in map(self.log_path, nodes) if log.exists())

    def http_address(self, node: int) -> str:
        """Where an Ottla node serves its metrics and its readiness."""
        port = _INTERNAL_PORT if node in self._environment.broker_machines else _CONTROLLER_PORT
        return f"{address(node % 100)}:{port}"

    def log_path(self, node: int) -> Path:
        return self.root / f"node-{node}.log"

    def _sync_switch(self, node: int) -> Path:
        return self.root / f"node-{node}.slow-syncs"

    def _settings(self, node: int) -> dict[str, object]:
        ports = {"CLIENTS": CLIENT_PORT, "INTERNAL": _INTERNAL_PORT} if node in self._environment.broker_machines else {}
        if node in self.controllers:
            ports["CONTROLLER"] = _CONTROLLER_PORT
        ip, host = address(node % 100), host_name(node % 100)
        advertised = (f"{name}://{ip if name == 'CLIENTS' else host}:{port}" for name, port in ports.items())
        voters = {voter: f"{host_name(voter % 100)}:{_CONTROLLER_PORT}" for voter in self.controllers}
        protocol = "SASL_SSL" if self._environment.tls_and_sasl else "PLAINTEXT"
        log_dirs = self._environment.log_dirs.get(node, [self.root / f"data-{node}"])
        return node_settings(node, log_dirs, voters, {name: f"{ip}:{port}" for name, port in ports.items()}) | {
            "listener.security.protocol.map": f"CLIENTS:PLAINTEXT,INTERNAL:{protocol},CONTROLLER:{protocol}",
            "advertised.listeners": ",".join(advertised),
        }

    def _set_up_security(self) -> dict[str, object]:
        authority, keystore = self.root / "ca", self.root / "nodes.pem"
        certificates = [self.binary, "certificates"]
        hosts = (f"--host={host_name(machine)}" for machine in MACHINES)
        run_command(*certificates, "create-authority", "--authority", authority)
        run_command(*certificates, "issue", "--authority", authority, "--name=node", *hosts, "--out", keystore)
        return {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": keystore,
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": authority / "ca.pem",
            "sasl.enabled.mechanisms": "PLAIN",
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
            "sasl.mechanism.controller.protocol": "PLAIN",
            "listener.name.internal.plain.sasl.jaas.config": _LOGIN,
            "listener.name.controller.plain.sasl.jaas.config": _LOGIN,
        }


def run_command(*command: str | Path) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise ChildProcessError(f"{command} ended with {done.returncode}: {done.stderr[-1000:]}")
