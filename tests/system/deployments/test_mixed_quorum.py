"""Controllers of the last release and of this version form one quorum, which is then rolled back."""

import contextlib
import os
import shutil

import pytest
from kafka.protocol.admin import IncrementalAlterConfigsRequest

from support.cluster import Cluster
from support.waiting import wait_for

BROKER = 1
TOPIC_RESOURCE, SET = 2, 0
# The number of entries after which a controller writes a snapshot. No key changes it.
SNAPSHOT_ENTRIES = 5000


class MixedQuorum(Cluster):
    """Three controllers and a broker, with ports for three more brokers. Each node has its own binary."""

    def __init__(self, binary):
        super().__init__(brokers=4, controllers=3, binary=binary)
        self.binaries = dict.fromkeys(self.nodes, binary)
        self.brokers = [BROKER]
        self.topics = []

    def server_command(self, config):
        return [self.binaries[int(config.stem)], *super().server_command(config)[1:]]

    def leader(self):
        """Waits until the running voters have the same log, and returns their leader."""

        def leaders():
            voters = [row for row in self.rows("quorum", "status") if row["role"] != "observer" and self.is_running(row["node"])]
            return all(row["lag"] == 0 for row in voters) and [row["node"] for row in voters if row["role"] == "leader"]

        return wait_for("a leader whose followers have caught up", leaders)[0]

    def commit(self):
        """Creates another topic, and waits until the running voters have it."""
        self.topics.append(f"topic-{len(self.topics)}")
        wait_for("the topic", lambda: self.ottla("topics", "create", self.topics[-1], check=False) and self.topics[-1] in self.states())
        self.leader()

    def switch(self, node, binary):
        if self.binaries[node] != binary:
            self.stop(node)
            self.binaries[node] = binary
            self.start(node)
            self.commit()

    def fail_over_to(self, successor):
        """Kills the leader while the third voter lacks an entry, so that only `successor` can win, and needs that voter's vote."""
        for _ in range(5):
            if (leader := self.leader()) == successor:
                return
            (third,) = set(self.controllers) - {leader, successor}
            self.kill(third)
            self.commit()
            self.kill(leader)
            self.start(third)
            self.commit()
            self.start(leader)
        pytest.fail(f"controller {successor} does not stay the leader")

    def snapshots(self, node):
        return [path.read_bytes() for path in self.home(node).glob("__cluster_metadata-0/*.checkpoint")]

    @contextlib.contextmanager
    def damaged_snapshot(self, node):
        """Makes a controller of this version write its own snapshot before it sends one."""
        (path,) = self.home(node).glob("__cluster_metadata-0/*.checkpoint")
        intact = path.read_bytes()
        path.write_bytes(intact[:-1])
        yield
        path.write_bytes(intact)

    def grow_log(self, end):
        """Sends one change at a time, because concurrent ones would share an entry."""
        kind = IncrementalAlterConfigsRequest.AlterConfigsResource
        rows = wait_for("the quorum", lambda: self.rows("quorum", "status"))
        for offset in range(max(row["log_end"] for row in rows), end):
            change = kind.AlterableConfig(name="delete.retention.ms", config_operation=SET, value=str(offset))
            resource = kind(resource_type=TOPIC_RESOURCE, resource_name="orders", configs=[change])
            request = IncrementalAlterConfigsRequest(version=0, resources=[resource], validate_only=False)
            wait_for("the change", lambda request=request: self.request(BROKER, request).responses[0].error_code == 0)

    def remove(self, node):
        def is_removed():
            result = self.ottla("quorum", "remove", node, check=False)
            return result.returncode == 0 or "is not in the quorum" in result.stderr

        wait_for("the removal", is_removed)
        self.kill(node)

    def add(self, node):
        """Adds a removed voter again, with an empty disk. Returns whether it has received a snapshot."""
        identity = dict(line.split("=") for line in (self.home(node) / "meta.properties").read_text().splitlines() if "=" in line)
        shutil.rmtree(self.home(node))
        config = self.root / f"{node}.properties"
        self.ottla("format", "--config", config, f"--cluster-id={identity['cluster.id']}", "--no-initial-controllers")
        logged = len(self.log(node))
        self.start(node)
        wait_for("the new voter", lambda: self.ottla("quorum", "add", self.internal_address(node), check=False).returncode == 0)
        self.commit()
        return "a snapshot arrived" in self.log(node)[logged:]

    def replace_disk(self, node):
        """The others have purged the start of their logs, so the voter must install the leader's snapshot."""
        self.remove(node)
        assert self.add(node)
        (installed,) = self.snapshots(node)
        assert any(installed in self.snapshots(other) for other in self.controllers if other != node)

    def hand_over(self, node):
        """Removes the voter while it leads. Returns false if an election on a busy machine came first."""
        self.fail_over_to(node)
        logged = len(self.log(node))
        self.replace_disk(node)
        return "transferring leadership" in self.log(node)[logged:]

    def metadata(self, broker):
        result = self.run(["apply", "--export"], self.address(broker))
        assert result.returncode == 0, result.stderr
        return result.stdout

    def leaders_metadata(self):
        """Asks a new broker, which knows only what the active controller has sent it."""
        node = self.brokers[-1] + 1
        self.brokers.append(node)
        self.start(node)
        self.wait_until_ready(node)
        metadata = self.metadata(node)
        self.stop(node)
        return metadata


@pytest.mark.release
def test_a_mixed_quorum_elects_replicates_installs_snapshots_and_rolls_back():
    old, new = os.environ["OTTLA_LAST_RELEASE_BIN"], os.environ["OTTLA_BIN"]
    with MixedQuorum(old) as cluster:
        cluster.create("orders", [BROKER])
        records = cluster.produce("orders", [(b"key", b"before")])

        # A sole voter fills the log fastest.
        cluster.remove(102)
        cluster.remove(103)
        # A controller keeps the log since its previous snapshot, so it purges entries only at the second one.
        cluster.grow_log(2 * SNAPSHOT_ENTRIES + 10)
        wait_for("the second snapshot", lambda: len(cluster.snapshots(101)) == 2)
        cluster.binaries |= {102: new, 103: new}
        assert cluster.add(102)
        assert cluster.add(103)

        # Controller 103 is alone with its version, so every message to or from it is between versions.
        for majority, minority, snapshot_writer in [(old, new, 101), (new, old, 102)]:
            for node, binary in {101: majority, 102: majority, 103: minority}.items():
                cluster.switch(node, binary)
            cluster.fail_over_to(103)
            print(f"{minority} was elected by {majority}")
            cluster.fail_over_to(snapshot_writer)
            with cluster.damaged_snapshot(snapshot_writer) if majority == new else contextlib.nullcontext():
                cluster.replace_disk(103)
            print(f"{minority} installed a snapshot from {majority}")
            wait_for("a leadership transfer", lambda: cluster.hand_over(103))
            print(f"{minority} handed over to {majority}")

        cluster.switch(103, new)
        cluster.stop(101)
        cluster.kill(102, 103)
        cluster.binaries = dict.fromkeys(cluster.binaries, old)
        cluster.resume()
        for node in cluster.controllers:
            cluster.fail_over_to(node)
            assert cluster.leaders_metadata() == cluster.metadata(BROKER)
            assert set(cluster.states()) == {"orders", *cluster.topics}
        records += cluster.produce("orders", [(b"key", b"after")])
        assert cluster.read("orders") == records
        print(f"after the rollback, each controller has all {len(cluster.topics) + 1} topics")
