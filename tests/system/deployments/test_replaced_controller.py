"""A controller's machine is replaced at a new address, and every file still lists the old one."""

import pytest

from support.cluster import Cluster
from support.waiting import wait_for


@pytest.mark.parametrize(
    ("old_host", "listener_host"),
    [("127.0.0.3", "127.0.0.5"), pytest.param("192.0.2.3", "0.0.0.0", marks=pytest.mark.isolated)],
)
def test_nobody_reports_the_old_address(old_host, listener_host):
    with Cluster(1, controllers=3) as cluster:
        port = cluster.reserve_port()
        new = f"127.0.0.5:{port}"

        def leader():
            return next((row for row in cluster.rows("quorum", "status") if row["role"] == "leader"), None)

        cluster.kill(103)
        voters = [f"{node}@{cluster.internal_address(node)}" for node in (101, 102)] + [f"103@{old_host}:{port}"]
        settings = {
            "process.roles": "controller",
            "node.id": 103,
            "controller.quorum.voters": ",".join(voters),
            "listeners": f"CONTROLLER://{listener_host}:{port}",
            "log.dirs": cluster.root / "replacement",
        }
        file = cluster.write_properties("replacement", settings | cluster.settings)
        cluster_id = (cluster.home(101) / "meta.properties").read_text().split("cluster.id=")[1].split()[0]
        cluster.ottla("format", f"--cluster-id={cluster_id}", "--no-initial-controllers", "--config", file)
        cluster.spawn(103, file)
        wait_for("the replacement", lambda: cluster.ottla("quorum", "replace", 103, new, check=False).returncode == 0)
        wait_for("the doctor to pass", cluster.is_healthy)

        # The last voter that is left must lead.
        for node in (101, 102):
            wait_for("the removal", lambda node=node: cluster.ottla("quorum", "remove", node, check=False).returncode == 0)
        wait_for("the replacement to lead", lambda: (leader() or {}).get("node") == 103)
        assert leader()["address"] == new
