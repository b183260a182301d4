"""An arm64 broker under qemu opens a data directory that an x86-64 broker wrote, and replicates with two others."""

import subprocess
import sys
from pathlib import Path

import namespaces
from loopback_cluster import CONTROLLERS, Cluster, client_port
from polling import PATIENCE, until

ARM = 3
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")


class MixedCluster(Cluster):
    """Keeps the lines that were written to the first partition of `orders`."""

    def __init__(self, work: Path, arm_binary: str) -> None:
        # An emulated development build is slow.
        super().__init__(work, "broker.session.timeout.ms=15000", "replica.lag.time.max.ms=30000")
        self.emulated = ["qemu-aarch64", arm_binary]
        self.written = ""

    def arm_client(self, arguments: str, lines: str = "") -> str:
        command = [*self.emulated, *arguments.split(), f"--bootstrap-server=127.0.0.1:{client_port(ARM)}"]
        return subprocess.check_output(command, input=lines, text=True, timeout=PATIENCE)

    def write(self, phase: str) -> None:
        """Clients of both architectures write with every codec."""
        for codec in CODECS:
            for client in (self.ottla, self.arm_client):
                lines = "".join(f"{phase} {codec} {client.__name__} {number}\n" for number in range(200))
                client(f"produce orders --partition 0 -X compression.type={codec} -X enable.idempotence=true", lines)
                self.written += lines

    def check_records(self, what: str) -> None:
        for client in (self.ottla, self.arm_client):
            assert client("consume orders --partition 0 --from-beginning --exit") == self.written, what
        print(f"{what}: {len(self.written.splitlines())} records are intact")

    def wait_in_sync(self) -> None:
        until("three replicas are in sync", lambda: len(self.first_partition("orders")["isr"]) == 3)

    def lead(self, replicas: str) -> None:
        self.wait_in_sync()
        self.ottla(f"partitions reassign --topic orders --partition 0 --to {replicas}")
        self.ottla("leaders elect --topic orders --partition 0")
        until("the first replica leads", lambda: self.first_partition("orders")["leader"] == int(replicas[0]))

    def replace(self, node: int, program: list[str]) -> None:
        self.kill(node)
        self.start(node, program=program)
        self.wait_ready(node)


def run(work: Path, arm_binary: str) -> None:
    cluster = MixedCluster(work, arm_binary)
    # Replication cannot restore this topic, so its records must come from the directory.
    cluster.ottla("topics create single --partitions 1 --replication-factor 1")
    cluster.ottla(f"partitions reassign --topic single --partition 0 --to {ARM}")
    until("the topic has moved", lambda: cluster.first_partition("single")["replicas"] == [ARM])
    read_single = "consume single --from-beginning --exit"
    cluster.ottla("produce single", "from x86-64\n")
    cluster.write("before")

    cluster.replace(CONTROLLERS[0], cluster.emulated)
    cluster.replace(ARM, cluster.emulated)
    cluster.ottla("produce single", "from arm64\n")
    assert cluster.ottla(read_single) == "from x86-64\nfrom arm64\n"
    print("an arm64 controller and an arm64 broker opened the directories of killed x86-64 nodes")

    cluster.lead("1,2,3")
    cluster.write("following")
    cluster.lead("3,1,2")
    cluster.check_records("arm64 followed, and now leads")
    cluster.write("leading")
    cluster.lead("2,1,3")
    cluster.check_records("x86-64 followed arm64, and now leads")
    print(cluster.ottla("partitions verify orders"), end="")

    cluster.replace(ARM, [])
    cluster.wait_in_sync()
    assert cluster.ottla(read_single) == "from x86-64\nfrom arm64\n"
    print("an x86-64 broker opened the directory of the killed arm64 broker")


if __name__ == "__main__":
    folder = namespaces.enter()
    sys.exit(run(folder, sys.argv[1]) if folder else namespaces.run_isolated(__file__, sys.argv[1:]))
