"""Permissions that differ between a controller's listener and a broker's."""

import contextlib
import http.client
import subprocess
import sys
import time
import unittest
from http import HTTPStatus

import pytest

from deployments.deployment import Deployment, alter_config
from support.waiting import TIMEOUT, wait_for

BROKER, BROKER_LOGGER, CLUSTER_AUTHORIZATION_FAILED = 4, 8, 31
MACHINE = "192.0.2.1"
OPEN_AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}


def set_log_level(address: str, node: int) -> int | None:
    return alter_config(address, (BROKER_LOGGER, node), "storage", "WARN")


def admits_node_call(address: str, source: str, method: str = "Node/Probe") -> bool:
    with contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT, source_address=(source, 0))) as connection:
        connection.request("POST", f"/ottla.v1.{method}")
        return connection.getresponse().status != HTTPStatus.FORBIDDEN


def admits_first_node_call(address: str, source: str) -> bool:
    """Connects without a pause, because a controller applies its log within milliseconds."""
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        with contextlib.suppress(ConnectionRefusedError):
            return admits_node_call(address, source)
    raise TimeoutError(address)


def check_a_controller_on_its_own_machine() -> None:
    """Needs a network namespace that has the address MACHINE."""
    with contextlib.ExitStack() as cleanup:
        cluster = cleanup.push(Deployment(brokers=1, settings=OPEN_AUTHORIZER))
        controller = f"{MACHINE}:{cluster.reserve_port()}"
        cluster_id = cluster.ottla("random-cluster-id").stdout.strip()
        cluster.ottla("format-quorum", f"--cluster-id={cluster_id}", f"101={cluster.home(101)}")
        cluster.settings["controller.quorum.voters"] = f"101@{controller}"
        cluster.start(1)
        cluster.settings["listeners"] = f"CONTROLLER://{controller}"
        cluster.start(101)
        cluster.wait_until_ready(1)
        allow = ["acls", "add", "--principal", "User:ANONYMOUS", "--cluster", "--operation"]
        cluster.ottla(*allow, "alter")
        cluster.ottla(*allow, "alter-configs")
        # This locks the broker out, so the command may fail.
        cluster.ottla(*allow, "cluster-action", "--host", "127.0.0.2", check=False)
        wait_for("the ACL", lambda: not admits_node_call(controller, "127.0.0.3"))
        admitted = [host for host in (MACHINE, "127.0.0.1", "127.0.0.2") if admits_node_call(controller, host, "Controller/CreateAcls")]
        assert admitted == ["127.0.0.2"], admitted
        assert alter_config(controller, (BROKER, 1), "log.retention.ms", "1000000") == 0


class ControllerRights(unittest.TestCase):
    def test_host_acls_limit_node_calls_unless_the_internal_port_is_separate(self) -> None:
        with Deployment(brokers=1, settings=OPEN_AUTHORIZER) as cluster:
            allow = ["acls", "add", "--principal", "User:ANONYMOUS", "--cluster", "--operation"]
            controller = cluster.internal_address(101)
            cluster.ottla(*allow, "alter")
            self.assertTrue(admits_node_call(controller, "127.0.0.3"))
            cluster.ottla(*allow, "cluster-action", "--host", "127.0.0.2")
            self.assertEqual([admits_node_call(controller, f"127.0.0.{host}") for host in (1, 2, 3)], [True, True, False])
            cluster.restart_with(101, {})
            self.assertFalse(admits_first_node_call(controller, "127.0.0.3"))
            cluster.restart_with(1, {"ottla.inter.broker.listener.clients": "false"})
            wait_for("an open port", lambda: admits_node_call(controller, "127.0.0.3"))

    def test_host_acls_protect_a_running_quorum_and_prevent_no_election(self) -> None:
        with Deployment(brokers=1, controllers=2, settings=OPEN_AUTHORIZER) as cluster:

            def admitting(source: str, method: str) -> list[int]:
                running = filter(cluster.is_running, cluster.controllers)
                return [node for node in running if admits_node_call(cluster.internal_address(node), source, method)]

            cluster.ottla("acls", "add", "--principal", "User:ANONYMOUS", "--cluster", "--operation", "all", "--host", "127.0.0.2")
            wait_for("denied changes", lambda: not admitting("127.0.0.3", "Controller/CreateAcls"))
            wait_for("denied votes", lambda: not admitting("127.0.0.3", "Raft/Vote"))
            self.assertEqual(admitting("127.0.0.2", "Controller/CreateAcls"), [101, 102])
            self.assertEqual(admitting("127.0.0.3", "Node/Probe"), [101, 102])
            cluster.kill(102)
            wait_for("an admitted vote", lambda: admitting("127.0.0.3", "Raft/Vote"))
            self.assertEqual(admitting("127.0.0.3", "Controller/CreateAcls"), [])

    @pytest.mark.slow
    @pytest.mark.root
    def test_a_sole_controller_admits_itself_but_not_its_machine(self) -> None:
        if subprocess.run(["unshare", "--net", "ip", "link", "set", "lo", "up"], check=False).returncode:
            self.skipTest("needs a network namespace")
        setup = f'ip link set lo up; ip address add {MACHINE}/32 dev lo; exec "$@"'
        subprocess.run(["unshare", "--net", "sh", "-ec", setup, "-", sys.executable, "-m", __name__], check=True)

    def test_log_levels_need_cluster_action(self) -> None:
        with Deployment(brokers=1, settings=OPEN_AUTHORIZER) as cluster:
            allow = ["acls", "add", "--principal", "User:ANONYMOUS", "--cluster", "--operation"]
            controller = cluster.internal_address(101)
            cluster.ottla(*allow, "alter")
            cluster.ottla(*allow, "alter-configs")
            wait_for("the broker's change", lambda: set_log_level(cluster.address(1), 1) == 0)
            wait_for("a denial", lambda: set_log_level(controller, 101) == CLUSTER_AUTHORIZATION_FAILED)
            cluster.ottla(*allow, "cluster-action")
            wait_for("the controller's change", lambda: set_log_level(controller, 101) == 0)


if __name__ == "__main__":
    check_a_controller_on_its_own_machine()
