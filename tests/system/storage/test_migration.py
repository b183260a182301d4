"""A cluster from below the floor migrates by itself whatever the order of its starts, and changes nothing before."""

import json
import os
import shutil
import urllib.error
import urllib.request

import pytest

from storage.test_released_data import ARCHIVES, FLOOR, WITH_POLICIES, check_everything, levels, unpacked
from support.launcher import node_settings
from support.waiting import wait_for

BELOW_FLOOR = [archive for archive in ARCHIVES if archive not in WITH_POLICIES]
(RELEASE_0_5,) = (archive for archive in ARCHIVES if archive.name.startswith("c11d793b"))
WAITING = "waiting for the controllers to migrate the cluster"


def files(cluster, *nodes):
    return {path: path.read_bytes() for node in nodes for path in cluster.home(node).rglob("*") if path.is_file()}


def wait_until_waiting(cluster, broker):
    def readiness():
        try:
            return urllib.request.urlopen(f"http://{cluster.address(broker)}/readyz", timeout=10).read().decode()
        except urllib.error.HTTPError as error:
            return error.read().decode()
        except OSError:
            return ""

    wait_for(f"broker {broker} to wait", lambda: WAITING in readiness())


@pytest.mark.parametrize("archive", BELOW_FLOOR, ids=lambda archive: archive.name)
def test_the_migration_survives_a_killed_controller_and_a_late_broker(archive):
    with unpacked(archive) as cluster:
        before = files(cluster, 1, 2)
        cluster.start(1, 2)
        for broker in (1, 2):
            wait_until_waiting(cluster, broker)
        cluster.stop(2)
        assert cluster.processes[2].returncode == 0
        assert files(cluster, 1, 2) == before

        cluster.start(101)
        wait_for("the raise", lambda: "migrating the cluster" in cluster.log(101))
        cluster.kill(101)
        cluster.start(101)
        cluster.wait_until_ready(1)
        assert levels(cluster).items() >= FLOOR.items()
        # The balancer's report shows that it has run since broker 2 was fenced.
        wait_for("the balancer", lambda: any(row["what"] == "away" for row in cluster.rows("balance", "status")))
        cluster.resume()
        check_everything(cluster, archive)
        assert "replicas move" not in cluster.log(101)


def test_a_quorum_below_the_floor_is_not_recovered():
    with unpacked(RELEASE_0_5) as cluster:
        shutil.rmtree(cluster.home(101))
        address = cluster.internal_address(101)
        settings = node_settings(101, [cluster.home(101)], {101: address}, {"CONTROLLER": address})
        config = cluster.write_properties("101", settings)
        options = ["--config", config, "--yes", "--log-dir", cluster.home(1)]
        refused = cluster.ottla("quorum", "recover", *options, check=False)
        assert refused.returncode == 1
        assert "recover the quorum with that release" in refused.stderr


@pytest.mark.release
def test_a_cluster_of_the_last_release_that_was_never_finalized_is_migrated():
    with unpacked(RELEASE_0_5) as cluster:
        new, cluster.binary = cluster.binary, os.environ["OTTLA_LAST_RELEASE_BIN"]
        cluster.resume()
        assert levels(cluster)["metadata.version"] == FLOOR["metadata.version"] - 1
        cluster.binary = new
        report = json.loads(cluster.ottla("doctor", "--before-restart", "--json", check=False).stdout)
        assert any("ottla features upgrade" in finding["next_step"] for finding in report["findings"]), report

        # The operator restarts nodes regardless. The last release's broker goes on beside the new controller.
        cluster.stop(2)
        cluster.start(2)
        wait_until_waiting(cluster, 2)
        cluster.stop(101)
        cluster.resume()
        assert levels(cluster).items() >= FLOOR.items()
        check_everything(cluster, RELEASE_0_5)
        cluster.stop(1)
        cluster.resume()
        check_everything(cluster, RELEASE_0_5)
