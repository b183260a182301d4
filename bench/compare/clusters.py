"""The two sides. Both get the same properties file: Ottla's keys are Kafka's."""

import shutil
import subprocess
import time
from pathlib import Path

from support.launcher import node_settings

from .processes import Node

BROKERS = 3
CONTROLLERS = 3
CLUSTER_ID = "4L6g3nShT-eMCtK--X86sw"

# What Kafka's own start script gives a server.
JAVA = (
    "java -server -Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35"
    " -XX:+ExplicitGCInvokesConcurrent -Djava.awt.headless=true"
).split()


class Cluster:
    """Three controllers and the brokers, each a process, in a folder of its own."""

    name = ""

    def __init__(self, folder, base_port, properties, brokers=BROKERS, controllers=CONTROLLERS, keystore=None):
        """`properties` are added to every node's. With a PEM `keystore`, each broker also has a TLS listener for clients.

        With no `controllers`, the first broker is also the controller.
        """
        self.folder = Path(folder)
        self.base_port = base_port
        self.properties = properties
        self.environment = {}
        # By node name. They override all other properties.
        self.node_properties = {}
        self.voters = max(1, controllers)
        self.brokers, self.controllers, self.keystore = brokers, controllers, keystore
        stride = max(10, self.brokers)
        self.internal_port, self.controller_port = base_port + stride, base_port + 2 * stride
        self.nodes = {"brokers": [], "controllers": []}
        self.bootstrap = ",".join(f"127.0.0.1:{base_port + i}" for i in range(self.brokers))
        self.tls_port = base_port + 3 * stride
        self.tls_bootstrap = ",".join(f"127.0.0.1:{self.tls_port + i}" for i in range(self.brokers))

    def ports(self):
        yield from range(self.base_port, self.base_port + self.brokers)
        yield from range(self.internal_port, self.internal_port + self.brokers)
        yield from range(self.controller_port, self.controller_port + self.voters)
        if self.keystore:
            yield from range(self.tls_port, self.tls_port + self.brokers)

    def configure(self):
        """Writes every node's file; returns (role, name, path) of each."""
        for folder in ("config", "logs", "data"):
            (self.folder / folder).mkdir(parents=True, exist_ok=True)
        first_voter = 101 if self.controllers else 1
        voters = {first_voter + i: f"127.0.0.1:{self.controller_port + i}" for i in range(self.voters)}
        common = {
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,PLAINTEXT:PLAINTEXT",
            # Deleted topics give their memory back before the next row.
            "log.segment.delete.delay.ms": 500,
        } | self.properties
        if self.keystore:
            common["listener.security.protocol.map"] += ",TLS:SSL"
        nodes = [("controllers", f"controller-{node}", node, {}) for node in voters if self.controllers]
        ports = {"PLAINTEXT": self.base_port, "INTERNAL": self.internal_port} | ({"TLS": self.tls_port} if self.keystore else {})
        for i in range(self.brokers):
            nodes.append(("brokers", f"broker-{1 + i}", 1 + i, {name: f"127.0.0.1:{port + i}" for name, port in ports.items()}))
        files = []
        for role, name, node, listeners in nodes:
            if node in voters:
                listeners["CONTROLLER"] = voters[node]
            keys = node_settings(node, [self.folder / "data" / name], voters, listeners)
            if "TLS" in listeners:
                # Only for this listener, so that replication stays unencrypted.
                keys["listener.name.tls.ssl.keystore.type"] = "PEM"
                keys["listener.name.tls.ssl.keystore.location"] = self.keystore
            keys |= common | {"log.dirs": keys["log.dirs"]} | self.node_properties.get(name, {})
            path = self.folder / "config" / f"{name}.properties"
            path.write_text("".join(f"{key}={value}\n" for key, value in keys.items()))
            files.append((role, name, path))
        return files

    def start(self):
        """Formats, then starts all processes at once; returns when that was, in seconds since 1970."""
        files = self.configure()
        self.format(files)
        since = time.time()
        for role, name, path in files:
            log = self.folder / "logs" / f"{name}.log"
            self.nodes[role].append(Node(name, self.command(path), log, self.environment))
        return since

    def broker(self, node_id):
        return self.nodes["brokers"][node_id - 1]

    def restart(self, node_id):
        """Starts a broker that was killed once more."""
        old = self.broker(node_id)
        self.nodes["brokers"][node_id - 1] = Node(old.name, old.command, old.log, self.environment)

    def all_nodes(self):
        return [node for group in self.nodes.values() for node in group]

    def check(self):
        for node in self.all_nodes():
            node.check()

    def pids(self, role):
        return ",".join(str(node.pid) for node in self.nodes[role])

    def peak_memory_mib(self):
        """Of the largest process of each role."""
        return {role: max(node.peak_memory_mib() for node in nodes) for role, nodes in self.nodes.items()}

    def kill(self):
        for node in self.all_nodes():
            node.kill()

    def stores(self, topic):
        """Whether any broker still has a directory of the topic, including one that awaits deletion."""
        return any(self.folder.glob(f"data/*/{topic}-[0-9]*"))


class Ottla(Cluster):
    """Brokers format an empty directory by themselves; controllers never do."""

    name = "ottla"
    cluster_id = CLUSTER_ID

    def __init__(self, folder, base_port, properties, program, brokers=BROKERS, **layout):
        super().__init__(folder, base_port, properties, brokers, **layout)
        self.program = program
        # A restorable topic would keep its disk space and memory during later rows.
        self.properties = {"ottla.topic.undelete.ms": 0} | properties

    def format(self, files):
        for role, _, path in files:
            if role == "controllers" or not self.controllers:
                command = [self.program, "format", "--cluster-id", self.cluster_id, "--config", path]
                run(command, timeout=30)

    def command(self, path):
        return [self.program, "server", "--config", path]


class Kafka(Cluster):
    """Formatting starts a JVM for every node, so it is done once and copied; `formatted` keeps the copies."""

    name = "kafka"

    def __init__(self, folder, base_port, properties, libraries, formatted, **layout):
        super().__init__(folder, base_port, properties, **layout)
        self.class_path = f"{libraries}/*"
        self.formatted = Path(formatted)

    def format(self, files):
        for _, name, path in files:
            kept = self.formatted / name
            data = self.folder / "data" / name
            if not kept.exists():
                tool = ["java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", self.class_path]
                tool += ["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", path]
                run(tool, timeout=60)
                shutil.copytree(data, kept)
            else:
                shutil.copytree(kept, data)

    def command(self, path):
        return [*JAVA, "-cp", self.class_path, "kafka.Kafka", path]


class Floor(Cluster):
    """The nodes of bench/floor. They need no controller, and serve one fixed topic."""

    name = "floor"

    def __init__(self, folder, base_port, program, brokers, partitions, mode):
        super().__init__(folder, base_port, {}, brokers, controllers=0)
        self.program, self.partitions = program, partitions
        self.mode = [mode] if mode else []

    def ports(self):
        return range(self.base_port, self.base_port + 2 * BROKERS)

    def configure(self):
        (self.folder / "logs").mkdir(parents=True)
        return [("brokers", f"floor-{i}", self.folder / "data" / str(i)) for i in range(self.brokers)]

    def format(self, files):
        for _, _, path in files:
            path.mkdir(parents=True)

    def command(self, path):
        return [self.program, path.name, self.brokers, self.base_port, self.partitions, path, *self.mode]


def run(command, timeout):
    done = subprocess.run([str(part) for part in command], capture_output=True, text=True, timeout=timeout)
    if done.returncode != 0:
        raise RuntimeError(f"{command[0]} failed: {done.stderr.strip()[-1000:]}")
    return done.stdout
