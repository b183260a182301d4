"""Installation, scaling, volumes, and the changes that the chart rejects."""

import os
import signal
from pathlib import Path
from urllib.request import urlopen

import pytest

import readme
from cluster import ZONE
from commands import CommandError, apply, get, resource, run, until
from release import SINGLE, Release

INSTALL, UNINSTALL = readme.script("Install"), readme.script("Uninstall")
LARGER, GROW = readme.values("Grow the volumes"), readme.script("Grow the volumes", 1)
JOURNAL = readme.values("A volume for the journal")
ADD_JOURNAL, GIVE_UP_JOURNAL = (readme.script("A volume for the journal", index) for index in (1, 2))
COMBINED = readme.values("Roles and racks")


def lose_volumes(*pods: str) -> None:
    run("kubectl", "delete", "pvc", "--wait=false", *(f"data-{pod}" for pod in pods))
    run("kubectl", "delete", "pod", *pods)


def expect_no_vote(release: Release, pod: str) -> None:
    reasons = ["waits to be added", "has no vote"]
    until(f"{pod} has no vote", lambda: any(reason in run("kubectl", "logs", pod) for reason in reasons))
    assert pod not in release.ready()


def test_every_example_of_the_readme_has_a_test() -> None:
    assert not readme.unused


def test_the_default_installation_survives_mistakes_and_lost_volumes(release: Release) -> None:
    release.shell(INSTALL)
    release.write("orders", 100)
    assert urlopen(f"http://{release.host}:9092/", timeout=30).status == 200
    for node in (1, 1001):
        with pytest.raises(OSError, match="40[13]"):
            urlopen(f"http://kafka-node-{node}.{release.domain}:19092/metrics", timeout=30)

    before = release.ready()
    for change, error in [
        ("controllers.count=1", "controllers.count cannot change from 3 to 1"),
        ("clusterId=other", "clusterId cannot change"),
        ("combined=true", "combined cannot change"),
        ("fullnameOverride=other", "cannot change from kafka to other"),
        ("internalTls.stage=none", "upgrade to dial first"),
        ("internalTls.existingSecret=other", "the CA that the nodes trust"),
        ("brokers.storage.size=200Gi", "Grow the volumes"),
        (r"brokers.count=2,config.default\.replication\.factor=2", "kafka-resize"),
    ]:
        with pytest.raises(CommandError, match=error):
            release.helm("upgrade", "--set", change)
    assert "orders" in run("kubectl", "logs", "job/kafka-resize")
    release.set(LARGER)
    release.shell(GROW)
    assert get("pvc", "data-kafka-broker-1")["spec"]["resources"]["requests"]["storage"] == "200Gi"
    assert release.ready() == before

    lose_volumes("kafka-broker-3", "kafka-controller-1003")
    expect_no_vote(release, "kafka-controller-1003")
    until("the broker has its replicas again", lambda: "kafka-broker-3" in release.ready())
    release.ottla(f"quorum replace 1003 kafka-node-1003.{release.domain}:19092")
    until("all nodes are ready", lambda: len(release.ready()) == 6)
    assert release.read("orders") == list(range(100))

    lose_volumes(*(f"kafka-controller-{node}" for node in (1001, 1002, 1003)))
    expect_no_vote(release, "kafka-controller-1001")


def test_a_repaired_installation_is_guarded_and_can_be_installed_again(release: Release) -> None:
    release.set(SINGLE, {"image": {"pullPolicy": "Never"}, "brokers": {"shutdown": {"timeoutSeconds": 1}}})
    with pytest.raises(CommandError):
        release.helm("install", "--set=image.tag=missing", "--timeout=5s")
    release.upgrade()
    release.ottla("topics create orders")
    release.write("orders", 10)
    run("helm", "uninstall", "kafka", "--wait", "--cascade=foreground")
    # Without hooks, the guard can only be the upgrade's.
    release.helm("install", "--no-hooks")
    until("the records are back", lambda: release.read("orders") == list(range(10)))
    lose_volumes("kafka-controller-1001")
    expect_no_vote(release, "kafka-controller-1001")
    release.shell(UNINSTALL)
    assert run("kubectl", "get", "pvc,secret,configmap", "--output=name").split() == ["configmap/kube-root-ca.crt"]


def test_combined_nodes_have_racks_and_scale_by_upgrade_and_rollback(release: Release) -> None:
    apply(resource("scheduling.k8s.io/v1", "PriorityClass", "important", value=7))
    usual = {"commonLabels": {"team": "data"}, "podSecurityContext": {"runAsUser": 4000, "fsGroup": 4000}}
    names = {"nameOverride": "events", "fullnameOverride": "kafka"}
    release.install(COMBINED, usual, names, {"brokers": {"priorityClassName": "important"}})
    assert [row["rack"] for row in release.rows("brokers list")] == [ZONE] * 3
    pods = [pod["spec"] for pod in get("pods", "--selector=team=data,app.kubernetes.io/component")["items"]]
    assert [(pod["priority"], pod["securityContext"]["runAsUser"]) for pod in pods] == [(7, 4000)] * 3
    before = release.ready()
    for topic, shrink in [
        ("upgrade", lambda: release.upgrade({"brokers": {"count": 3}})),
        ("rollback", lambda: run("helm", "rollback", "kafka", "--wait")),
    ]:
        release.upgrade({"brokers": {"count": 4}})
        release.ottla(f"topics create {topic} --partitions 8 --replication-factor 1")
        release.write(topic, 100)
        assert release.replicas()[4] > 0
        shrink()
        until("only the last broker has stopped", lambda: release.ready() == before)
        assert release.read(topic) == list(range(100))
    release.ottla("brokers prune --above 3")
    assert list(release.replicas()) == [1, 2, 3]


def test_the_hook_refuses_restarts_while_a_broker_is_down(release: Release) -> None:
    release.install(SINGLE, {"brokers": {"count": 2}})
    release.ottla("topics create orders --replication-factor 2")
    run("kubectl", "scale", "statefulset/kafka-broker", "--replicas=1")
    until("the broker is fenced", lambda: release.rows("brokers list")[1]["fenced"])
    with pytest.raises(CommandError, match="kafka-doctor"):
        release.upgrade({"image": {"tag": "2"}})
    report = run("kubectl", "logs", "job/kafka-doctor")
    assert "warning [broker] Broker 2 is down, which leaves topic orders under-replicated." in report


def test_a_broker_that_is_decommissioned_through_itself_returns_drained(release: Release) -> None:
    release.install(SINGLE, {"brokers": {"count": 2}})
    release.ottla("topics create before --partitions 4")
    release.connection[1] = f"kafka-node-2.{release.domain}:9092,{release.host}:9092"
    assert "broker 2 is now unregistered" in release.ottla("brokers decommission 2")
    until("the broker is back", lambda: [row["fenced"] for row in release.rows("brokers list")] == [False, False])
    release.ottla("topics create after --partitions 4")
    until("the other broker has all replicas", lambda: release.replicas() == {1: 8, 2: 0})


def volume_of(claim: str) -> Path:
    return Path(get("pv", get("pvc", claim)["spec"]["volumeName"])["spec"]["local"]["path"])


def test_a_journal_volume_is_added_lost_and_removed(release: Release) -> None:
    release.install({"controllers": {"count": 1}})
    release.set(JOURNAL)
    with pytest.raises(CommandError, match="A volume for the journal"):
        release.upgrade()
    release.shell(ADD_JOURNAL)
    release.ottla("topics create orders --partitions 12")
    release.write("orders", 100)
    data = volume_of("data-kafka-broker-1") / "data"
    until("the journal has a file", lambda: any(data.glob("*.journal-files")))
    assert any(volume_of("journal-kafka-broker-1").glob("*/*.journal"))

    # A stopped process cannot shut down cleanly. It is found by its lock on the log directory.
    file = (data / ".lock").stat()
    lock = f" {os.major(file.st_dev):02x}:{os.minor(file.st_dev):02x}:{file.st_ino} "
    [pid] = (int(line.split()[4]) for line in Path("/proc/locks").read_text().splitlines() if lock in line)
    os.kill(pid, signal.SIGSTOP)
    run("kubectl", "delete", "pvc", "--wait=false", "journal-kafka-broker-1")
    run("kubectl", "delete", "pod", "--grace-period=1", "kafka-broker-1")
    until("the broker waits for its journal", lambda: "give-up-journal" in run("kubectl", "logs", "kafka-broker-1"))
    release.shell(GIVE_UP_JOURNAL)

    run("kubectl", "delete", "statefulset", "kafka-broker", "--cascade=orphan")
    release.upgrade({"brokers": {"journal": {"size": ""}}})
    assert "ottla-journal" not in str(get("pod", "kafka-broker-1")["spec"])
    assert release.read("orders") == list(range(100))
