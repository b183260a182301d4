"""Permissions that differ between a controller's listener and a broker's."""

import socket
import struct
import unittest

from deployment import Deployment
from fixture import TIMEOUT, wait_for

INCREMENTAL_ALTER_CONFIGS, BROKER_LOGGER, CLUSTER_AUTHORIZATION_FAILED = 44, 8, 31


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def set_log_level(address: str, node: int) -> int | None:
    """Returns the error code, or None if the node closed the connection. librdkafka cannot name a logger."""
    request = struct.pack(">hhi", INCREMENTAL_ALTER_CONFIGS, 0, 1) + string("test")
    request += struct.pack(">ib", 1, BROKER_LOGGER) + string(str(node))
    request += struct.pack(">i", 1) + string("storage") + b"\0" + string("WARN") + b"\0"
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), TIMEOUT) as connection, connection.makefile("rb") as reader:
        connection.sendall(struct.pack(">i", len(request)) + request)
        response = reader.read(18)
    return int.from_bytes(response[16:], "big") if response else None


class ControllerRights(unittest.TestCase):
    def test_log_levels_need_cluster_action(self) -> None:
        settings = {
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found": "true",
        }
        with Deployment(brokers=1, settings=settings) as cluster:
            allow = ["acls", "add", "--principal", "User:ANONYMOUS", "--cluster", "--operation"]
            controller = cluster.internal_address(101)
            cluster.ottla(*allow, "alter")
            cluster.ottla(*allow, "alter-configs")
            wait_for("the broker's change", lambda: set_log_level(cluster.address(1), 1) == 0)
            wait_for("a denial", lambda: set_log_level(controller, 101) == CLUSTER_AUTHORIZATION_FAILED)
            cluster.ottla(*allow, "cluster-action")
            wait_for("the controller's change", lambda: set_log_level(controller, 101) == 0)
