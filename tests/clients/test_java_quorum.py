"""Apache Kafka's own tool adds a controller to a quorum that works, and removes another one."""

import json
import os
import re
import subprocess
import tempfile
from pathlib import Path

import java_tools
import running
from cluster import WaitingTest
from own_cluster import OwnCluster, free_base_port


class JavaQuorumTest(WaitingTest):
    def setUp(self) -> None:
        self.cluster = OwnCluster(brokers=1, controllers=3)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def tool(self, *arguments: str) -> str:
        return java_tools.output("kafka-metadata-quorum", "--bootstrap-server", self.cluster.bootstrap, *arguments)

    def voters(self) -> dict[int, str]:
        """Who votes: the directory of each controller."""
        status = self.tool("describe", "--status")
        said = re.search(r"^CurrentVoters:\s+(.*)$", status, re.MULTILINE)
        assert said, status
        return {voter["id"]: voter["directoryId"] for voter in json.loads(said[1])}

    def newcomer(self) -> Path:
        """The configuration of controller 104, which runs and does not vote."""
        old = (self.cluster.data / "config/controller-101.properties").read_text()
        voters = re.search(r"^controller.quorum.voters=.*$", old, re.MULTILINE)
        assert voters, old
        config = self.folder / "controller-104.properties"
        settings = {
            "node.id": "104",
            "process.roles": "controller",
            "controller.listener.names": "CONTROLLER",
            "listeners": f"CONTROLLER://127.0.0.1:{free_base_port()}",
            "log.dirs": str(self.folder / "controller-104"),
        }
        config.write_text("\n".join([voters[0], *(f"{key}={value}" for key, value in settings.items())]))
        identity = (self.cluster.data / "controller-101/meta.properties").read_text()
        cluster_id = re.search(r"^cluster.id=(.*)$", identity, re.MULTILINE)
        assert cluster_id, identity
        binary = os.environ["OTTLA_BIN"]
        form = [binary, "format", "--cluster-id", cluster_id[1], "--no-initial-controllers", "--config", str(config)]
        subprocess.run(form, check=True, capture_output=True)
        node = running.Running([binary, "server", "--config", str(config)])
        self.addCleanup(node.kill)
        self.wait_until(
            lambda: any("controller listening" in line for line in [*node.lines, *node.log]),
            "the new controller opens its port",
        )
        return config

    def test_a_controller_comes_and_another_one_goes(self) -> None:
        before = self.voters()
        config = self.newcomer()
        self.tool("--command-config", str(config), "add-controller")
        added = self.voters()
        self.assertEqual(set(added), {101, 102, 103, 104})
        again = ["--controller-id", "101", "--controller-directory-id", before[101]]
        self.tool("remove-controller", *again)
        self.assertEqual(set(self.voters()), {102, 103, 104})
        refused = java_tools.run(
            "kafka-metadata-quorum", "--bootstrap-server", self.cluster.bootstrap, "remove-controller", *again
        )
        self.assertIn("VoterNotFoundException", refused.stdout + refused.stderr)
