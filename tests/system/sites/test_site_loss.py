"""Drops one site's packets in each layout of docs/racks-and-sites.md, and compares what stops with the doctor's prediction."""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import pytest
from kafka.protocol.metadata import MetadataRequest
from kafka.protocol.producer import ProduceRequest
from kafka.record.default_records import DefaultRecordBatchBuilder

from sites.network import StretchedCluster
from sites.transactions import TransactionalLoad
from support.waiting import poll, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.isolated]

TOPIC, PARTITIONS = "orders", 12
INTERNAL_TOPICS = ("__consumer_offsets", "__transaction_state")
LOST_RACK = "a"


class Layout(NamedTuple):
    brokers: str
    controllers: str
    replicas: int
    min_isr: int
    survives: bool


LAYOUTS = {
    "3-sites-3-replicas": Layout("abc", "abc", 3, 2, True),
    "3-sites-5-replicas": Layout("aabbcc", "abc", 5, 3, True),
    "2-sites-4-replicas": Layout("aaabbb", "abc", 4, 2, True),
    "2-sites-4-replicas-minimum-3": Layout("aabb", "abc", 4, 3, False),
    "2-sites-3-replicas": Layout("aabb", "abc", 3, 2, False),
    "2-sites-of-controllers": Layout("aabb", "aab", 4, 2, False),
}


def start(layout):
    settings = {
        "default.replication.factor": layout.replicas,
        "offsets.topic.replication.factor": layout.replicas,
        "transaction.state.log.replication.factor": layout.replicas,
        "offsets.topic.num.partitions": 4,
        "transaction.state.log.num.partitions": 4,
        "min.insync.replicas": layout.min_isr,
        "transaction.state.log.min.isr": layout.min_isr,
        "leader.imbalance.check.interval.seconds": 2,
    }
    return StretchedCluster(layout.brokers, layout.controllers, settings)


def partitions(cluster):
    """Each topic's partitions, according to the last broker, which is never in the lost site."""
    response = cluster.request(cluster.brokers[-1], MetadataRequest(version=4, topics=None, allow_auto_topic_creation=False))
    return {topic.name: topic.partitions for topic in response.topics}


def prediction(cluster):
    """Whether the controllers would lose their majority, and how many partitions of each topic would stop."""
    notes = json.loads(cluster.ottla("doctor", "--json", check=False).stdout)["notes"]
    assert not [note for note in notes if "No rack is known" in note["problem"]]
    text = " ".join(note["problem"] for note in notes if note["subject"] == f"rack {LOST_RACK}" and "Losing" in note["problem"])
    print(f"the doctor: {text or 'no note'}")
    counts = re.findall(r"(\d+)(?: of \d+)? partitions? of (?:topic )?(\w+)", text)
    return "majority" in text, {topic: int(count) for count, topic in counts}


def accepts_write(cluster, partition):
    builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20)
    builder.append(0, timestamp=int(time.time() * 1000), key=None, value=b"probe", headers=[])
    kind = ProduceRequest.TopicProduceData
    data = [kind(name=TOPIC, partition_data=[kind.PartitionProduceData(index=partition.partition_index, records=bytes(builder.build()))])]
    request = ProduceRequest(version=7, transactional_id=None, acks=-1, timeout_ms=5000, topic_data=data)
    response = partition.leader_id in cluster.brokers and cluster.request(partition.leader_id, request)
    return bool(response) and response.responses[0].partition_responses[0].error_code == 0


def rejected_writes(cluster):
    with ThreadPoolExecutor(PARTITIONS) as pool:
        return list(pool.map(lambda partition: accepts_write(cluster, partition), partitions(cluster)[TOPIC])).count(False)


def stopped(cluster, min_isr):
    """How many partitions of each topic have stopped. Clients cannot write to the internal topics, so their ISRs count."""
    topics = partitions(cluster)
    counts = {name: sum(len(partition.isr_nodes) < min_isr for partition in topics[name]) for name in INTERNAL_TOPICS}
    return {name: count for name, count in (counts | {TOPIC: rejected_writes(cluster)}).items() if count}


def has_no_controller(cluster):
    findings = json.loads(cluster.ottla("doctor", "--json", check=False).stdout)["findings"]
    return any((finding["check"], finding["level"]) == ("quorum", "critical") for finding in findings)


def racks_in_sync(cluster):
    return {cluster.racks[node] for topic in partitions(cluster).values() for partition in topic for node in partition.isr_nodes}


def leader_racks(cluster):
    return {cluster.racks.get(partition.leader_id) for topic in partitions(cluster).values() for partition in topic}


@pytest.mark.parametrize("layout", LAYOUTS.values(), ids=LAYOUTS)
def test_the_doctor_predicts_the_loss_of_a_site(layout):
    with start(layout) as cluster:
        cluster.ottla("configs", "alter", "--cluster", "--set", "ottla.leader.racks=a,b")
        cluster.ottla("topics", "create", TOPIC, "--partitions", PARTITIONS)
        with TransactionalLoad(cluster.bootstrap, TOPIC, PARTITIONS) as load:
            load.wait_for_commits()
            wait_for("a healthy cluster", cluster.is_healthy)
            wait_for("leaders in the preferred site", lambda: leader_racks(cluster) == {LOST_RACK})
            loses_majority, predicted = prediction(cluster)
            assert (not loses_majority and not predicted) == layout.survives

            cluster.lose(LOST_RACK)
            began = time.monotonic()
            if loses_majority:
                wait_for("the end of the quorum", lambda: has_no_controller(cluster))
                assert rejected_writes(cluster) == PARTITIONS
                print(f"observed: no active controller, and all {PARTITIONS} partitions reject writes")
            else:
                wait_for("the site to leave the ISRs", lambda: LOST_RACK not in racks_in_sync(cluster))
                print(f"the site left the ISRs after {time.monotonic() - began:.1f} s")
                # A new leader may need a moment to learn of its election.
                poll(lambda: stopped(cluster, layout.min_isr) == predicted, 30)
                observed = stopped(cluster, layout.min_isr)
                print(f"observed: {observed or 'nothing stops'}")
                assert observed == predicted
                assert leader_racks(cluster) == {"b"}
                for scope in (["--cluster"], ["--topic", "__transaction_state"]) if predicted else ():
                    cluster.ottla("configs", "alter", *scope, "--set", f"min.insync.replicas={layout.min_isr - 1}")
                load.wait_for_commits()
                print(f"transactions commit again after {time.monotonic() - began:.1f} s")

            cluster.restore()
            wait_for("the leaders to return", lambda: leader_racks(cluster) == {LOST_RACK})
            wait_for("a healthy cluster", cluster.is_healthy)
            load.wait_for_commits()
        load.check()
        print(f"{len(load.committed)} committed transactions were read once and in order")
