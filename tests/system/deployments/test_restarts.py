"""Second starts, after a script or an operator has changed something."""

import os
import unittest

import pytest

from deployments.deployment import Deployment
from support.waiting import wait_for


def remove(cluster: Deployment, node: int, *names: str) -> None:
    for name in names:
        (cluster.home(node) / "__cluster_metadata-0" / name).unlink()


class Restarts(unittest.TestCase):
    def test_controllers_recover_their_votes_or_do_not_start(self) -> None:
        with Deployment(brokers=1, controllers=2) as cluster:
            cluster.kill(101, 102)
            for node in cluster.controllers:
                remove(cluster, node, "quorum-state")
            cluster.start(101, 102)
            cluster.expect_quorum("after")
            cluster.kill(101)
            remove(cluster, 101, "quorum-state", "backup-quorum-state")
            for _ in range(2):
                cluster.start(101)
                cluster.expect_refusal(101, "could vote twice")

    def test_a_sole_voter_needs_no_stored_vote(self) -> None:
        with Deployment(brokers=1) as cluster:
            cluster.kill(101)
            remove(cluster, 101, "quorum-state", "backup-quorum-state")
            cluster.start(101)
            cluster.expect_quorum("after")

    def test_controllers_find_and_remember_new_addresses(self) -> None:
        with Deployment(brokers=1, controllers=2) as cluster:

            def restart(servers: dict[int, list[int]]) -> None:
                cluster.kill(*servers)
                for node, known in servers.items():
                    addresses = ",".join(map(cluster.internal_address, known))
                    cluster.restart_with(node, {"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": addresses})

            cluster.move(101)
            cluster.move(102)
            restart(dict.fromkeys([101, 102, 1], cluster.controllers))
            cluster.expect_quorum("moved")
            wait_for("stored addresses", lambda: all((cluster.home(node) / "moved-voters").exists() for node in cluster.controllers))
            restart({101: [101], 102: [102]})
            cluster.expect_quorum("remembered")

    def test_a_broker_without_a_quorum_does_not_wait_for_its_shutdown_timeout(self) -> None:
        with Deployment(brokers=1, settings={"ottla.controlled.shutdown.timeout.ms": 600_000}) as cluster:
            cluster.kill(101)
            cluster.stop(1)
            self.assertEqual(cluster.processes[1].returncode, 0)

    def test_reordered_log_dirs_start_no_second_quorum(self) -> None:
        with Deployment(brokers=1) as cluster:
            cluster.kill(1)
            listeners = f"PLAINTEXT://{cluster.address(1)},CONTROLLER://{cluster.internal_address(101)}"
            dirs = f"{cluster.root / 'other'},{cluster.home(101)}"
            cluster.restart_with(101, {"process.roles": "broker,controller", "listeners": listeners, "log.dirs": dirs})
            cluster.expect_refusal(101, f"metadata.log.dir={cluster.home(101)}")

    @pytest.mark.release
    def test_anonymous_nodes_without_cluster_action_survive_an_upgrade_and_a_rollback(self) -> None:
        old, new = os.environ["OTTLA_RELEASED_BIN"], os.environ["OTTLA_BIN"]
        settings = {
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found": "true",
            "ottla.inter.broker.listener.clients": "true",
        }
        with Deployment(brokers=2, settings=settings, binary=old) as cluster:
            cluster.ottla("acls", "add", "--principal", "User:ANONYMOUS", "--cluster", "--operation", "alter")
            written = {"one": [], "two": []}
            cluster.create("one", [1, 2], {"min.insync.replicas": 2})
            cluster.create("two", [2, 1], {"min.insync.replicas": 2})
            for node, cluster.binary in [(1, new), (2, new), (101, new), (1, old), (1, new)]:
                cluster.stop(node)
                cluster.start(node)
                cluster.wait_until_ready(1, 2)
                for topic, records in written.items():
                    cluster.wait_for_state(topic, isr=[1, 2])
                    cluster.elect_preferred(topic)
                    records.extend(cluster.produce(topic, [(b"key", b"value")]))
                    self.assertEqual(cluster.read(topic), records)
            # The dedicated controller asks each broker for its levels.
            cluster.ottla("features", "upgrade")
