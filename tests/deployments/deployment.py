"""The cluster of the damage tests, with what a deployment changes between starts."""

import subprocess

from fixture import TIMEOUT, Cluster, wait_for


class Deployment(Cluster):
    def move(self, node: int) -> None:
        """Gives a stopped node another port for its peers."""
        self._internal_ports[node] = self._reserve_port()

    def internal_address(self, node: int) -> str:
        return f"127.0.0.1:{self._internal_ports[node]}"

    def spare_port(self) -> int:
        return self._reserve_port()

    def restart_with(self, node: int, settings: dict[str, object]) -> None:
        """Restarts one node with additional settings, which its file keeps until the next start."""
        self.kill(node)
        common, self.settings = self.settings, self.settings | settings
        self.start(node)
        self.settings = common

    def expect_quorum(self, topic: str) -> None:
        wait_for("a new topic", lambda: self.ottla("topics", "create", topic, check=False) and topic in self.states())

    def expect_refusal(self, node: int, words: str) -> None:
        assert self.processes[node].wait(TIMEOUT) == 1
        assert words in self.log(node), self.log(node)

    def tool(self, line: str, status: int = 0, text: str = "") -> str:
        """Runs one of Kafka's tools, and returns its output."""
        name, *words = line.split()
        command = [name, "--bootstrap-server", self.bootstrap, *words]
        done = subprocess.run(
            command, executable=self.binary, cwd=self.root, input=text, capture_output=True, text=True, timeout=TIMEOUT, check=False
        )
        assert done.returncode == status, done
        return done.stdout + done.stderr
