"""Stock clients with a failing record: retries across a killed leader, a redrive, a skip and a delivery delay."""

import contextlib
import itertools
import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from running import Running

from queues.commands import column, ottla, produce, program, started
from support.cluster import Cluster
from support.waiting import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.kafka]

BACKOFF_MS = 4000
DELAY_MS = 3000
# More than a partition's 2,000 record locks.
OTHERS = 5000
# Brokers learn the cluster's time from heartbeats, so their estimates differ a little.
CLOCK_TOLERANCE_MS = 500


def consumer_of(cluster: Cluster, topic: str, protocol: str = "classic") -> contextlib.closing[Consumer]:
    settings = {"group.id": topic, "group.protocol": protocol, "auto.offset.reset": "earliest", "log_level": 0}
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "enable.auto.commit": False, **settings})
    consumer.subscribe([topic])
    return contextlib.closing(consumer)


def retry_and_redrive(cluster: Cluster, worker: Running) -> None:
    def deliveries(value: str) -> list[list[int]]:
        return [[int(word) for word in line.split()[1:]] for line in worker.lines if line.startswith(value)]

    producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    producer.produce("jobs", "poison", headers={"trace": "7"})
    assert producer.flush(60) == 0
    wait_for("the first attempt", lambda: bool(deliveries("poison")))
    produce(cluster, "jobs", ["fine"] * OTHERS)
    wait_for("the third attempt", lambda: len(deliveries("poison")) >= 3)
    print(ottla(cluster, "groups in-flight workers"))
    cluster.kill(column(cluster, "topics describe jobs", "leader")[0])
    events = [(int(time.time() * 1000), "the leader is killed")]
    wait_for("the dead letter", lambda: column(cluster, "groups redrive dlq.jobs --all", "records") == [1])
    with consumer_of(cluster, "dlq.jobs") as consumer:
        letter = consumer.poll(60)
        assert letter is not None
        events.append((letter.timestamp()[1], f"dead letter {letter.headers()}"))
    worker.tell("repaired")
    events.append((int(time.time() * 1000), "redrive"))
    print(ottla(cluster, "groups redrive dlq.jobs --all --execute"))
    wait_for("the record returns", lambda: deliveries("poison")[-1][0] > 0)
    attempts, others = deliveries("poison"), deliveries("fine")
    events += [(at, f"offset {offset}, delivery {count}, {headers} header") for offset, count, at, headers in attempts]
    events.append((others[-1][2], f"{len(others)} later records are accepted"))
    for at, event in sorted(events):
        print(f"{(at - attempts[0][2]) / 1000:6.2f} s  {event}")
    assert [(count, headers) for _, count, _, headers in attempts] == [(count, 1) for count in (1, 2, 3, 4, 5, 1)]
    for (before, after), factor in zip(itertools.pairwise(attempts[:5]), (1, 2, 4, 4), strict=True):
        assert after[2] - before[2] >= factor * BACKOFF_MS - CLOCK_TOLERANCE_MS
    assert others[OTHERS - 1][2] < attempts[4][2]


def skip_while_running(cluster: Cluster, protocol: str) -> None:
    ottla(cluster, f"topics create {protocol} -p 1")
    produce(cluster, protocol, ["first", "poison", "last"])
    with consumer_of(cluster, protocol, protocol) as consumer:

        def work() -> str | bytes | None:
            record = consumer.poll(1)
            if record is None or record.error():
                return None
            if record.value() == b"poison":
                consumer.seek(TopicPartition(protocol, 0, 1))
            else:
                consumer.commit(message=record, asynchronous=False)
            value: str | bytes | None = record.value()
            return value

        wait_for("the consumer is stuck", lambda: work() == b"poison")
        skip = f"groups skip {protocol} --topic {protocol} --partition 0 --execute"
        assert column(cluster, skip, "offset") == []
        assert column(cluster, f"{skip} --remove-members", "offset") == [1]
        wait_for(f"the consumer continues with the {protocol} protocol", lambda: work() == b"last")


def delay(cluster: Cluster) -> None:
    ottla(cluster, f"topics create later -p 1 --config ottla.delivery.delay.ms={DELAY_MS}")
    with consumer_of(cluster, "later") as consumer:
        for _ in range(2):
            produce(cluster, "later", ["reminder"])
            record = consumer.poll(60)
            assert record is not None
            waited = time.time() * 1000 - record.timestamp()[1]
            print(f"delivered {waited:.0f} ms after its append")
            assert waited >= DELAY_MS - CLOCK_TOLERANCE_MS


def mirror_delayed(source: Cluster) -> None:
    ottla(source, "topics create tomorrow -p 1 --config ottla.delivery.delay.ms=86400000")
    produce(source, "tomorrow", ["reminder"])
    with started(1) as target:
        ottla(target, f"mirror create copy --source-servers {source.bootstrap} --topics tomorrow")
        end = "groups reset-offsets probe --topic tomorrow --to-latest"
        wait_for("the link copies the waiting record", lambda: column(target, end, "after") == [1])
        assert "86400000" in ottla(target, "configs describe --topic tomorrow --output json")


def test_a_failing_record_is_delayed_skipped_retried_and_redriven() -> None:
    with started(3) as cluster:
        delay(cluster)
        mirror_delayed(cluster)
        for protocol in ("classic", "consumer"):
            skip_while_running(cluster, protocol)
        ottla(cluster, "topics create jobs -p 1 -r 3")
        ottla(cluster, "topics create dlq.jobs -p 1 -r 3 --config errors.deadletterqueue.group.enable=true")
        ottla(
            cluster,
            "configs alter --group workers --set share.auto.offset.reset=earliest"
            f" --set errors.deadletterqueue.topic.name=dlq.jobs --set ottla.share.retry.backoff.ms={BACKOFF_MS}"
            f" --set ottla.share.retry.backoff.max.ms={4 * BACKOFF_MS}",
        )
        worker = Running(program("FailingWorker", cluster.bootstrap, "workers", "jobs"))
        try:
            retry_and_redrive(cluster, worker)
        finally:
            worker.kill()
