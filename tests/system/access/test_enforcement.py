"""Enforcing ACLs is a fact of the cluster, whatever one node's file says."""

import os

import pytest

from storage.test_stored_settings import VariedCluster
from support.waiting import wait_for

ACLS = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
ADMIN = ACLS | {"super.users": "User:ANONYMOUS"}
OPEN = ACLS | {"allow.everyone.if.no.acl.found": "true"}


def cluster_with(file, **arguments):
    cluster = VariedCluster({}, brokers=2, **arguments)
    cluster.files = dict.fromkeys(cluster.nodes, file)
    return cluster


def may_administer(cluster, broker):
    """Whether a client without a login and without an ACL can create a topic through this broker."""
    result = cluster.run(["topics", "create", "probe", "--replication-factor=1", "--dry-run"], cluster.address(broker))
    assert result.returncode == 0 or "AUTHORIZATION_FAILED" in result.stderr, result.stderr
    return result.returncode == 0


def expect_refusal(cluster, node):
    cluster.stop(node)
    cluster.files[node] = {}
    cluster.start(node)
    wait_for("the refusal", lambda: not cluster.is_running(node))
    assert f"{node} has no authorizer.class.name" in cluster.log(node) and "ottla acls disable" in cluster.log(node)


def test_a_node_without_an_authorizer_is_refused_until_acls_are_disabled():
    with cluster_with(ADMIN) as cluster:
        # This must not be a way around `acls disable`.
        for broker in cluster.brokers:
            cluster.ottla("configs", "alter", "--broker", broker, "--delete", "ottla.broker.file")
        for node in (2, 101):
            expect_refusal(cluster, node)
            cluster.files[node] = ADMIN
            cluster.resume()
        assert cluster.ottla("acls", "disable", check=False).returncode != 0
        wait_for("the release", lambda: cluster.ottla("acls", "disable", "--yes", check=False).returncode == 0)
        assert any('operation="disable ACLs"' in cluster.log(broker) for broker in cluster.brokers)
        for node in (101, 1, 2):
            cluster.restart(node, {})
        wait_for("agreeing files", lambda: cluster.disagreements() == [])
        assert "SECURITY_DISABLED" in cluster.ottla("acls", "list", check=False).stderr


def test_acls_are_turned_on_and_then_closed_in_rolling_restarts():
    with cluster_with({}) as cluster:
        for node in (101, 1, 2):
            cluster.restart(node, OPEN)
            assert may_administer(cluster, 1) and may_administer(cluster, 2)
        cluster.restart(1, ACLS)
        assert may_administer(cluster, 1)
        cluster.restart(2, ACLS)
        wait_for("the change", lambda: not may_administer(cluster, 1) and not may_administer(cluster, 2))
        assert "AUTHORIZATION_FAILED" in cluster.ottla("acls", "disable", "--yes", check=False).stderr


def test_one_brokers_file_opens_nothing_but_the_controllers_files_let_an_operator_back_in():
    with cluster_with(OPEN) as cluster:
        cluster.create("orders", [1])
        for node in (101, 1, 2):
            cluster.restart(node, ACLS)
        cluster.stop(2)
        cluster.brokers.remove(2)
        cluster.restart(1, OPEN | ADMIN)
        assert not may_administer(cluster, 1)
        cluster.restart(101, ADMIN)
        wait_for("the super user", lambda: cluster.ottla("acls", "list", check=False).returncode == 0)


@pytest.mark.slow
@pytest.mark.release
def test_the_doctor_names_differing_files_before_an_upgrade():
    with cluster_with(ADMIN, binary=os.environ["OTTLA_LAST_RELEASE_BIN"]) as cluster:
        cluster.restart(2, ADMIN | OPEN)
        cluster.binary = os.environ["OTTLA_BIN"]
        report = cluster.ottla("doctor", "--before-restart", check=False)
        assert report.returncode == 1 and "true on broker 2 and false on broker 1" in " ".join(report.stdout.split()), report.stdout
        for node in (101, 1, 2):
            cluster.restart(node, ADMIN)
        expect_refusal(cluster, 2)
