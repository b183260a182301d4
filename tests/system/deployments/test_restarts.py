"""Second starts, after a script or an operator has changed something."""

import unittest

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
