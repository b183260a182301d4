"""Share groups as an operator sees them: a held record, failing dead letters, ACLs, a mirror link and a restore."""

import argparse
import contextlib
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

import java_tools
from confluent_kafka import Producer
from own_cluster import OwnCluster

TIMEOUT = 90.0
AUTHORIZER = (
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
)


def ottla(cluster: OwnCluster, arguments: str, check: bool = True) -> str:
    """Runs a command, and returns its standard output."""
    command = [os.environ["OTTLA_BIN"], *arguments.split(), "--bootstrap-server", cluster.bootstrap]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert not check or done.returncode == 0, f"{arguments}: {done.stdout}{done.stderr}"
    return done.stdout


def column(cluster: OwnCluster, arguments: str, name: str) -> list[Any]:
    """One column of a command's table. It is empty if the command fails."""
    return [row[name] for row in json.loads(ottla(cluster, f"{arguments} --output json", check=False) or "[]")]


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(0.3)
    print(f"ok: {what}", flush=True)


@contextlib.contextmanager
def started(brokers: int, *settings: str) -> Iterator[OwnCluster]:
    with contextlib.closing(OwnCluster(brokers=brokers, settings=settings)) as cluster:
        cluster.start()
        yield cluster


@contextlib.contextmanager
def holder(cluster: OwnCluster, group: str, topic: str) -> Iterator[None]:
    classes = f"{os.environ['QUEUE_PROGRAMS']}:{os.environ['KAFKA_JARS']}/*"
    command = ["java", *java_tools.SHORT_LIVED, "-cp", classes, "ShareHolder", cluster.bootstrap, group, topic]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL):
        yield


def produce(cluster: OwnCluster, topic: str, values: list[str]) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 500, "batch.num.messages": 50})
    for value in values:
        producer.produce(topic, value, partition=0)
    assert producer.flush(TIMEOUT) == 0


def held_record(cluster: OwnCluster) -> None:
    ottla(cluster, "topics create jobs --partitions 1 --config remote.storage.enable=true --config segment.ms=1000")
    produce(cluster, "jobs", ["hold"] + ["work"] * 199)
    settings = "--set share.auto.offset.reset=earliest --set share.partition.max.record.locks=100"
    ottla(cluster, f"configs alter --group workers {settings} --set share.record.lock.duration.ms=60000")
    with holder(cluster, "workers", "jobs"):
        wait_until("finished records are not lag", lambda: column(cluster, "groups lag workers", "lag") == [101])
        print(ottla(cluster, "groups in-flight workers"))
        members = column(cluster, "groups describe workers", "member")
        assert column(cluster, "groups in-flight workers", "member") == members
        assert column(cluster, "groups in-flight workers", "deliveries") == [1]
        assert "Offset 0 of jobs-0 holds up share group workers" in ottla(cluster, "doctor", check=False)
        series = 'ottla_group_lag{group="workers",topic="jobs",partition="0"}'
        wait_until("the lag metric", lambda: 101 in [cluster.metrics(broker).get(series) for broker in (1, 2)])
    wait_until("the consumer leaves", lambda: column(cluster, "groups describe workers", "state") == ["Empty"])
    ottla(cluster, "groups reset-offsets workers --to-offset 42 --execute")


def failing_dead_letters(cluster: OwnCluster) -> None:
    ottla(cluster, "topics create mail --partitions 1")
    ottla(cluster, "topics create dlq.mail --partitions 1 --config errors.deadletterqueue.group.enable=true")
    settings = "--set share.auto.offset.reset=earliest --set errors.deadletterqueue.topic.name=dlq.mail"
    ottla(cluster, f"configs alter --group mailers {settings}")
    ottla(cluster, "configs alter --topic dlq.mail --set errors.deadletterqueue.group.enable=false")
    produce(cluster, "mail", ["reject", "work"])
    with holder(cluster, "mailers", "mail"):
        wait_until("doctor reports it", lambda: "its dead-letter topic" in ottla(cluster, "doctor", check=False))
    print(ottla(cluster, "doctor", check=False))
    ottla(cluster, "configs alter --topic dlq.mail --set errors.deadletterqueue.group.enable=true")
    wait_until("the dead letter is written", lambda: column(cluster, "groups lag mailers", "lag") == [0])


def denied_topic(cluster: OwnCluster) -> None:
    tool = ["--bootstrap-server", cluster.bootstrap]
    java_tools.output("kafka-acls", *tool, "--add", "--allow-principal", "User:other", "--topic", "mail")
    wait_until("a denied topic is hidden", lambda: column(cluster, "groups lag mailers", "topic") == [])
    done = java_tools.run("kafka-share-groups", *tool, "--group", "mailers", "--delete-offsets", "--topic", "mail")
    assert "authorization failed" in (done.stdout + done.stderr).lower(), done


def has_start_offset(cluster: OwnCluster, offset: int) -> bool:
    is_share_group = "workers" in column(cluster, "groups list --type share", "group")
    return is_share_group and column(cluster, "groups lag workers", "committed_offset") == [offset]


def mirror(source: OwnCluster) -> None:
    with started(1) as target:
        ottla(target, f"mirror create old --source-servers {source.bootstrap} --topics jobs")
        wait_until("a link copies the start offset", lambda: has_start_offset(target, 42))
        ottla(source, "groups reset-offsets workers --to-offset 17 --execute")
        wait_until("a link copies a reset", lambda: has_start_offset(target, 17))


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    with tempfile.TemporaryDirectory() as store:
        tier = (f"ottla.tier.url={store}", "remote.log.manager.task.interval.ms=500")
        with started(2, *tier, *AUTHORIZER) as cluster:
            held_record(cluster)
            failing_dead_letters(cluster)
            mirror(cluster)
            # A new segment lets the first one be uploaded.
            produce(cluster, "jobs", ["work"])
            denied_topic(cluster)
        with started(2, *tier, *AUTHORIZER) as restored:
            print(ottla(restored, "tier restore"))
            wait_until("a restore has the start offset", lambda: has_start_offset(restored, 17))


if __name__ == "__main__":
    main()
