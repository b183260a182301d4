"""Share groups as an operator sees them: a held record, failing dead letters, ACLs, a mirror link and a restore."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

import java_tools
import pytest

from queues.commands import column, ottla, produce, program, started
from support.cluster import Cluster
from support.waiting import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.kafka]

AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true"}


@contextlib.contextmanager
def holder(cluster: Cluster, group: str, topic: str) -> Iterator[None]:
    with subprocess.Popen(program("ShareHolder", cluster.bootstrap, group, topic), stdin=subprocess.PIPE, stderr=subprocess.DEVNULL):
        yield


def held_record(cluster: Cluster) -> None:
    ottla(cluster, "topics create jobs --partitions 1 --config remote.storage.enable=true --config segment.ms=1000")
    produce(cluster, "jobs", ["hold"] + ["work"] * 199)
    settings = "--set share.auto.offset.reset=earliest --set share.partition.max.record.locks=100"
    ottla(cluster, f"configs alter --group workers {settings} --set share.record.lock.duration.ms=60000")
    with holder(cluster, "workers", "jobs"):
        wait_for("finished records are not lag", lambda: column(cluster, "groups lag workers", "lag") == [101])
        print(ottla(cluster, "groups in-flight workers"))
        members = column(cluster, "groups describe workers", "member")
        assert column(cluster, "groups in-flight workers", "member") == members
        assert column(cluster, "groups in-flight workers", "deliveries") == [1]
        assert "Offset 0 of jobs-0 holds up share group workers" in ottla(cluster, "doctor", check=False)
        series = 'ottla_group_lag{group="workers",topic="jobs",partition="0"} 101'
        wait_for("the lag metric", lambda: any(series in cluster.http_get(broker, "/metrics").splitlines() for broker in (1, 2)))
    wait_for("the consumer leaves", lambda: column(cluster, "groups describe workers", "state") == ["Empty"])
    ottla(cluster, "groups reset-offsets workers --to-offset 42 --execute")


def failing_dead_letters(cluster: Cluster) -> None:
    ottla(cluster, "topics create mail --partitions 1")
    ottla(cluster, "topics create dlq.mail --partitions 1 --config errors.deadletterqueue.group.enable=true")
    settings = "--set share.auto.offset.reset=earliest --set errors.deadletterqueue.topic.name=dlq.mail"
    ottla(cluster, f"configs alter --group mailers {settings}")
    ottla(cluster, "configs alter --topic dlq.mail --set errors.deadletterqueue.group.enable=false")
    produce(cluster, "mail", ["reject", "work"])
    with holder(cluster, "mailers", "mail"):
        wait_for("doctor reports it", lambda: "its dead-letter topic" in ottla(cluster, "doctor", check=False))
    print(ottla(cluster, "doctor", check=False))
    ottla(cluster, "configs alter --topic dlq.mail --set errors.deadletterqueue.group.enable=true")
    wait_for("the dead letter is written", lambda: column(cluster, "groups lag mailers", "lag") == [0])


def denied_topic(cluster: Cluster) -> None:
    tool = ["--bootstrap-server", cluster.bootstrap]
    java_tools.output("kafka-acls", *tool, "--add", "--allow-principal", "User:other", "--topic", "mail")
    wait_for("a denied topic is hidden", lambda: column(cluster, "groups lag mailers", "topic") == [])
    done = java_tools.run("kafka-share-groups", *tool, "--group", "mailers", "--delete-offsets", "--topic", "mail")
    assert "authorization failed" in (done.stdout + done.stderr).lower(), done


def has_start_offset(cluster: Cluster, offset: int) -> bool:
    is_share_group = "workers" in column(cluster, "groups list --type share", "group")
    return is_share_group and column(cluster, "groups lag workers", "committed_offset") == [offset]


def mirror(source: Cluster) -> None:
    with started(1) as target:
        ottla(target, f"mirror create old --source-servers {source.bootstrap} --topics jobs")
        wait_for("a link copies the start offset", lambda: has_start_offset(target, 42))
        ottla(source, "groups reset-offsets workers --to-offset 17 --execute")
        wait_for("a link copies a reset", lambda: has_start_offset(target, 17))


def test_a_share_group_is_administered_mirrored_and_restored(tmp_path: Path) -> None:
    settings = AUTHORIZER | {"ottla.tier.url": tmp_path, "remote.log.manager.task.interval.ms": 500}
    with started(2, settings) as cluster:
        held_record(cluster)
        failing_dead_letters(cluster)
        mirror(cluster)
        # A new segment lets the first one be uploaded.
        produce(cluster, "jobs", ["work"])
        denied_topic(cluster)
        cluster.stop(*cluster.brokers)
    with started(2, settings) as restored:
        print(ottla(restored, "tier restore"))
        wait_for("a restore has the start offset", lambda: has_start_offset(restored, 17))
