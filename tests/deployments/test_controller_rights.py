"""Permissions that differ between a controller's listener and a broker's."""

import contextlib
import http.client
import os
import time
import unittest
from http import HTTPStatus

from deployment import Deployment, alter_config
from fixture import TIMEOUT, wait_for

BROKER_LOGGER, CLUSTER_AUTHORIZATION_FAILED = 8, 31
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

    @unittest.skipUnless(os.environ.get("OTTLA_RELEASED_BIN"), "needs the last release")
    def test_an_upgrade_does_not_lock_a_broker_out(self) -> None:
        with Deployment(brokers=1, settings=OPEN_AUTHORIZER, binary=os.environ["OTTLA_RELEASED_BIN"]) as cluster:
            allow = ["acls", "add", "--principal", "User:ANONYMOUS", "--cluster", "--operation"]
            cluster.ottla(*allow, "all", "--host", "127.0.0.1")
            cluster.stop(1)
            cluster.binary = os.environ["OTTLA_BIN"]
            cluster.restart_with(101, {})
            cluster.restart_with(1, {"listeners": f"PLAINTEXT://{cluster.address(1)},INTERNAL://127.0.0.2:{cluster.spare_port()}"})
            cluster.wait_until_ready(1)
            self.assertIn("lock out broker 1 at 127.0.0.2", cluster.ottla("features", "upgrade", check=False).stderr)
            cluster.ottla(*allow, "cluster-action", "--host", "127.0.0.2")
            cluster.ottla("features", "upgrade")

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
