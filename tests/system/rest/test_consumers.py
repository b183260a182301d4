"""Consumer instances, with each request sent to another broker."""

import base64
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait
from datetime import UTC, datetime, timedelta

import pytest
from confluent_kafka import Producer

from rest.client import RestClient
from support.cluster import Cluster
from support.waiting import TIMEOUT, wait_for

MANUAL_LATEST = {"auto.offset.reset": "latest", "auto.commit.enable": False}


def assign(rest, topic, partitions=(0,)):
    """Creates an instance with `MANUAL_LATEST`, and returns its path."""
    name = rest.call("POST", f"/consumers/{topic}", {"format": "json", **MANUAL_LATEST})["instance_id"]
    instance = f"/consumers/{topic}/instances/{name}"
    rest.call("POST", f"{instance}/assignments", {"partitions": [{"topic": topic, "partition": partition} for partition in partitions]})
    return instance


def test_automatic_commits_cover_only_earlier_responses(rest, topic):
    rest.produce(topic, ["a", "b", "c"])
    instance = rest.subscribe(topic)
    assert [rest.values(instance, "max_bytes=1") for _ in range(2)] == [["a"], ["b"]]
    wait_for("the commit", lambda: rest.committed(instance, topic) == [1])
    rest.call("DELETE", instance)
    assert rest.error("GET", f"{instance}/records") == 40403
    assert rest.values(rest.subscribe(topic)) == ["c"]


def test_a_repeated_request_id_returns_a_lost_response_again(rest, topic):
    rest.produce(topic, ["a", "b", "c"])
    instance = rest.subscribe(topic)
    responses = [rest.values(instance, f"max_bytes=1&request_id={number}") for number in (1, 2, 2, 2)]
    assert responses == [["a"], ["b"], ["b"], ["b"]]
    wait_for("the commit", lambda: rest.committed(instance, topic) == [1])
    assert rest.values(instance, "request_id=3") == ["c"]


def test_a_stale_request_id_is_refused_and_changes_nothing(rest, topic):
    rest.produce(topic, range(5))
    instance = rest.subscribe(topic)
    assert [rest.values(instance, f"max_bytes=1&request_id={number}") for number in (1, 2, 3)] == [[0], [1], [2]]
    assert rest.error("GET", f"{instance}/records?request_id=2") == 40903
    assert [rest.values(instance, f"max_bytes=1&request_id={number}") for number in (3, 4)] == [[2], [3]]


@pytest.mark.parametrize(("is_explicit", "repeated"), [(True, [1]), (False, [2])])
def test_only_an_empty_commit_acknowledges_a_numbered_response(rest, topic, is_explicit, repeated):
    rest.produce(topic, range(3))
    instance = rest.subscribe(topic, {"auto.commit.enable": False})
    assert [rest.values(instance, f"max_bytes=1&request_id={number}") for number in (1, 2)] == [[0], [1]]
    rest.call("POST", f"{instance}/offsets", {"offsets": [{"topic": topic, "partition": 0, "offset": 0}]} if is_explicit else None)
    assert rest.values(instance, "max_bytes=1&request_id=2") == repeated
    assert rest.committed(instance, topic) == repeated


def test_of_two_waiting_requests_with_one_id_only_the_later_gets_records(rest, topic):
    instance = rest.subscribe(topic)
    with ThreadPoolExecutor(2) as threads:
        requests = [threads.submit(rest.values, instance, "request_id=1") for _ in range(2)]
        (earlier,), (later,) = wait(requests, TIMEOUT / 4, FIRST_COMPLETED)
        rest.produce(topic, ["a"])
        assert (earlier.result(), later.result()) == ([], ["a"])


def test_a_response_shrinks_to_the_free_client_memory():
    budget, value = 16 << 20, base64.b64encode(bytes(1_000_000)).decode()
    with Cluster(brokers=1, settings={"ottla.client.memory.bytes": budget}) as cluster:
        rest = RestClient(cluster.bootstrap)
        for _ in range(8):
            rest.call("POST", "/topics/large/partitions/0", {"records": [{"value": value}]}, "binary")
        instance = rest.subscribe("large", {"format": "binary"})
        response = rest.send("GET", f"{instance}/records?timeout=60000&max_bytes={8 << 20}")
        # The fetched batches are in memory while their JSON is built.
        assert 8 * 1_000_000 + len(response.content) <= budget
        records = response.json()
        wait_for("all records", lambda: records.extend(rest.records(instance)) or len(records) >= 8)
        assert [record["offset"] for record in records] == list(range(8))


def test_the_latest_offset_is_committed_at_the_start(rest, topic):
    rest.produce(topic, ["old"])
    instance = rest.subscribe(topic, {"auto.offset.reset": None})
    wait_for("the commit", lambda: rest.committed(instance, topic) == [1])
    rest.produce(topic, ["new"])
    assert rest.values(instance) == ["new"]


def test_a_manual_instance_that_returned_nothing_commits_nothing(rest, topic):
    rest.produce(topic, ["old"])
    instance = rest.subscribe(topic, MANUAL_LATEST)
    wait_for("the assignment", lambda: rest.call("GET", f"{instance}/assignments")["partitions"])
    assert rest.call("GET", f"{instance}/records?timeout=0") == []
    rest.call("DELETE", instance)
    instance = rest.subscribe(topic, {"auto.commit.enable": False})
    assert rest.committed(instance, topic) == []
    assert rest.values(instance) == ["old"]


def test_a_manual_instance_commits_no_start_after_a_seek(rest, topic):
    rest.produce(topic, range(10))
    instance = assign(rest, topic)
    rest.call("POST", f"{instance}/positions/beginning", {"partitions": []})
    assert (rest.values(instance, "max_bytes=2"), rest.committed(instance, topic)) == ([0, 1], [])


def test_a_manual_instance_commits_its_start_with_the_partitions_first_record(rest, topic):
    rest.produce(topic, ["old"])
    instance = assign(rest, topic, (0, 1))
    for partition, committed in [(1, []), (0, [1]), (0, [1])]:
        rest.produce(topic, ["new"], partition)
        assert (rest.values(instance), rest.committed(instance, topic)) == (["new"], committed)


def test_a_start_does_not_replace_the_commit_of_another_instance(rest, topic):
    rest.produce(topic, range(5))
    instance, other = assign(rest, topic), assign(rest, topic)
    rest.call("POST", f"{other}/offsets", {"offsets": [{"topic": topic, "partition": 0, "offset": 1}]})
    rest.produce(topic, ["new"])
    assert (rest.values(instance), rest.committed(instance, topic)) == (["new"], [2])


def test_manual_assignments_commits_and_positions(rest, topic):
    rest.produce(topic, range(5))
    instance, first = rest.subscribe(topic, {"auto.commit.enable": "false", "name": "a/b c"}), {"topic": topic, "partition": 0}
    assert rest.error("POST", f"/consumers/{topic}", {"name": "a/b c"}) == 40902
    assert rest.error("POST", f"{instance}/assignments", {"partitions": [first]}) == 40903
    rest.call("DELETE", f"{instance}/subscription")
    rest.call("POST", f"{instance}/assignments", {"partitions": [first]})
    assert (rest.values(instance), rest.committed(instance, topic)) == ([0, 1, 2, 3, 4], [])
    for body, stored in [({"offsets": [{**first, "offset": 1}]}, 2), (None, 5)]:
        rest.call("POST", f"{instance}/offsets", body)
        assert rest.committed(instance, topic) == [stored]
    for offset, values in [(3, [3, 4]), (99, [0, 1, 2, 3, 4])]:
        rest.call("POST", f"{instance}/positions", {"offsets": [{**first, "offset": offset}]})
        assert rest.values(instance) == values
    rest.call("POST", f"{instance}/positions/beginning", {"partitions": [first]})
    assert rest.values(instance, "max_bytes=2") == [0, 1]
    rest.call("POST", f"{instance}/positions/end", {"partitions": [first]})
    assert rest.call("GET", f"{instance}/records?timeout=0") == []


def test_a_record_that_does_not_fit_is_never_skipped(rest, topic):
    rest.call("POST", f"/topics/{topic}/partitions/0", {"records": [{"value": text} for text in ("MQ==", "/w==", "Mw==")]}, "binary")
    instance = rest.subscribe(topic)
    assert rest.error("GET", f"{instance}/records", headers={"Accept": "application/vnd.kafka.avro.v2+json"}) == 40601
    assert rest.values(instance) == [1]
    for _ in range(2):
        assert "partition 0, offset 1" in rest.send("GET", f"{instance}/records?timeout=60000").json()["message"]
    rest.call("POST", f"{instance}/positions", {"offsets": [{"topic": topic, "partition": 0, "offset": 2}]})
    assert rest.values(instance) == [3]


def test_a_plain_key_hides_no_value(rest, topic):
    records = [{"key": key, "value": "MQ=="} for key in ("YWRh", "Mg==")]
    rest.call("POST", f"/topics/{topic}/partitions/0", {"records": records}, "binary")
    found = [(record["key"], record.get("key_format"), record["value"]) for record in rest.records(rest.subscribe(topic))]
    assert found == [("YWRh", "binary", 1), (2, None, 1)]


def test_a_position_can_be_a_time(rest, topic):
    def hours_ago(hours):
        return (datetime.now(UTC) - timedelta(hours=hours)).isoformat()

    def seek(hours):
        rest.call("POST", f"{instance}/positions", {"timestamps": [{"topic": topic, "partition": 0, "timestamp": hours_ago(hours)}]})

    for hours in (4, 2):
        record = {"partition_id": 0, "timestamp": hours_ago(hours), "value": {"type": "JSON", "data": hours}}
        rest.call("POST", f"/v3/clusters/any/topics/{topic}/records", record, headers={"Content-Type": "application/json"})
    instance = assign(rest, topic)
    seek(3)
    assert rest.values(instance) == [2]
    seek(5)
    seek(1)
    rest.produce(topic, ["next"])
    assert rest.values(instance) == ["next"]


def test_an_id_names_an_instance_and_never_causes_an_error(rest, topic):
    bodies = [{"id": "a"}, {"id": "b", "name": "c"}, {"id": "a"}, {"id": 5}, {"id": ".."}]
    names = [rest.call("POST", f"/consumers/{topic}", body)["instance_id"] for body in bodies]
    assert names[:2] == ["a", "c"]
    assert len(set(names)) == len(bodies)


def test_an_idle_instance_blocks_no_rebalance(rest, topic):
    rest.subscribe(topic)
    second = rest.subscribe(topic)
    assert rest.error("POST", f"{second}/subscription", {"topic_pattern": "("}) == 422
    rest.call("POST", f"{second}/subscription", {"topic_pattern": f"{topic[:20]}.*"})
    assert rest.call("GET", f"{second}/subscription") == {"topics": [topic]}
    wait_for("the assignment", lambda: len(rest.call("GET", f"{second}/assignments")["partitions"]) == 1)


def test_concurrent_requests_return_each_record_once(rest, topic):
    for partition in (0, 1):
        rest.produce(topic, ["x" * 70_000] * 4, partition)
    instance = rest.subscribe(topic)
    with ThreadPoolExecutor(4) as threads:
        responses = list(threads.map(lambda _: rest.records(instance, "max_bytes=1"), range(8)))
    assert len({(record["partition"], record["offset"]) for [record] in responses}) == 8


def test_read_committed_hides_aborted_records(rest, kafka, topic):
    producer = Producer({**kafka, "transactional.id": topic, "compression.type": "zstd"})
    producer.init_transactions(TIMEOUT)
    producer.list_topics(topic, TIMEOUT)
    for value, end in [("1", producer.abort_transaction), ("2", producer.commit_transaction)]:
        producer.begin_transaction()
        producer.produce(topic, value, partition=0)
        producer.flush(TIMEOUT)
        end(TIMEOUT)
    assert rest.values(rest.subscribe(topic, {"isolation.level": "read_committed"})) == [2]
