"""`ottla topics copy`, checked against what librdkafka reads."""

import json
import random
import signal
import struct
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import TopicPartition

from access.team import TeamCluster
from records.model import consumer, histories, json_lines, new_cluster, ottla, post, producer, read, refusal, running, write
from support.waiting import TIMEOUT, wait_for

NOW = int(time.time() * 1000)
HOUR = 3_600_000
# Small batches make many chunks, between and inside which a copy can be interrupted.
SMALL_BATCHES = "--config max.message.bytes=2000"


@pytest.fixture(scope="module")
def cluster():
    with new_cluster(log_cleaner_backoff_ms=100) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def other():
    with new_cluster(log_retention_ms=HOUR, log_message_timestamp_type="LogAppendTime") as cluster:
        yield cluster


def events(count, first=0):
    return [{"key": f"k{n % 97}", "value": f"{n:040}", "timestamp": NOW - 2 * HOUR + n // 10} for n in range(first, first + count)]


def filled(cluster, topic, count, options="--partitions 3", **settings):
    ottla(cluster, f"topics create {topic} {options}")
    write(cluster, topic, events(count), **settings)


def copy(cluster, line):
    return json.loads(ottla(cluster, f"topics copy {line} --output json").stdout)[0]


def size(cluster, topic):
    return sum(row["end_offset"] or 0 for row in cluster.rows("topics", "describe", topic))


def register(cluster, subject, schema, **more):
    with post(cluster, f"/subjects/{subject}/versions", {"schema": json.dumps(schema)} | more) as response:
        return json.load(response)["id"]


def test_a_copy_has_the_committed_records_and_the_settings_and_grows_with_its_source(cluster):
    ottla(cluster, "topics create whole --partitions 2 --config retention.ms=-1 --config max.message.bytes=100000")
    odd = [
        {"key": b"k", "value": None, "headers": [("h", b"\xff"), ("h", None)], "partition": 1},
        {"key": None, "value": b"", "timestamp": 1, "partition": 0},
        {"key": b"", "value": b"\0" * 900_000, "partition": 1},
    ]
    write(cluster, "whole", odd, compression_type="zstd")
    writer = producer(cluster, transactional_id="whole")
    writer.init_transactions(TIMEOUT)
    for value, end in [("aborted", writer.abort_transaction), ("committed", writer.commit_transaction)]:
        writer.begin_transaction()
        writer.produce("whole", value, partition=0)
        writer.flush(TIMEOUT)
        end(TIMEOUT)
    placed = lambda records: [record[:5] for record in records]
    wait_for("the commit", lambda: len(read(cluster, "whole", isolation="read_committed")) == 4)
    assert "would create" in ottla(cluster, "topics copy whole whole-2 --dry-run").stdout
    assert "whole-2" not in ottla(cluster, "topics list").stdout
    assert copy(cluster, "whole whole-2")["records"] == 4
    write(cluster, "whole", events(5))
    assert [copy(cluster, "whole whole-2")["records"] for _ in range(2)] == [5, 0]
    assert placed(read(cluster, "whole-2")) == placed(read(cluster, "whole", isolation="read_committed"))
    assert "max.message.bytes" in ottla(cluster, "configs describe --topic whole-2 --changed").stdout


@pytest.mark.parametrize("partitioner", ["consistent_random", "murmur2_random", "fnv1a_random"])
def test_more_partitions_keep_each_keys_order_and_its_producers_hash(cluster, partitioner):
    filled(cluster, partitioner, 2000, partitioner=partitioner)
    assert f"ottla topics copy {partitioner} NEW --partitions 7" in ottla(cluster, f"topics add-partitions {partitioner} --total 7 --dry-run").stderr
    copy(cluster, f"{partitioner} {partitioner}-2 --partitions 7")
    for topic in (partitioner, f"{partitioner}-2"):
        write(cluster, topic, events(200, first=2000), partitioner=partitioner)
    assert histories(read(cluster, f"{partitioner}-2")) == histories(read(cluster, partitioner))


def test_keys_without_a_known_hash_need_a_choice(cluster):
    ottla(cluster, "topics create custom --partitions 8")
    write(cluster, "custom", [{"key": f"k{n}", "value": "v", "partition": n % 8} for n in range(400)])
    assert "Choose --partitioner" in refusal(cluster, "topics copy custom custom-2 --partitions 9")
    assert copy(cluster, "custom custom-2 --partitions 9 --partitioner murmur2")["records"] == 400


def test_a_copy_to_another_cluster_survives_kills_and_a_second_run(cluster, other):
    filled(cluster, "killed", 20_000)
    line = f"topics copy killed --to-bootstrap-server {other.bootstrap} --partitions 5 {SMALL_BATCHES}"
    for signal_number in [signal.SIGKILL, signal.SIGKILL, signal.SIGINT, signal.SIGKILL, signal.SIGKILL]:
        before = size(other, "killed")
        with running(cluster, line) as command:
            wait_for("progress", lambda: size(other, "killed") > before or command.poll() is not None, pause=0)  # noqa: B023
            command.send_signal(signal_number)
            assert command.wait(TIMEOUT) == (130 if signal_number == signal.SIGINT else -9), command.stderr.read()
    with ThreadPoolExecutor() as pool:
        results = list(pool.map(lambda _: ottla(cluster, line, check=False), range(2)))
    assert any(result.returncode == 0 for result in results), results
    assert all(result.returncode == 0 or "run of this copy has taken over" in result.stderr for result in results), results
    assert histories(read(other, "killed")) == histories(read(cluster, "killed"))


@pytest.mark.slow
def test_a_killed_copy_of_a_topic_that_is_compacted_meanwhile_ends_with_the_same_values(cluster):
    filled(cluster, "table", 20_000, "--partitions 2 --config cleanup.policy=compact --config min.compaction.lag.ms=10d")
    line = f"topics copy table table-2 {SMALL_BATCHES}"
    with running(cluster, line):
        wait_for("progress", lambda: size(cluster, "table-2") > 0, pause=0)
    write(cluster, "table", [{"key": "k5", "value": None}])
    ottla(cluster, "configs alter --topic table --set min.compaction.lag.ms=0 --set segment.ms=1 --set min.cleanable.dirty.ratio=0")
    wait_for("compaction", lambda: write(cluster, "table", events(10, first=97)[6:]) or len(read(cluster, "table")) < 1000)
    ottla(cluster, line)
    latest = lambda topic: {record.key: record.value for record in read(cluster, topic)}
    assert latest("table-2") == latest("table")
    assert latest("table-2")[b"k5"] is None


def test_a_copy_refuses_to_mix_records_or_to_leave_a_gap(cluster):
    filled(cluster, "guarded", 30, "--partitions 1")
    copy(cluster, "guarded guarded-2")
    assert "no progress of this copy" in refusal(cluster, "topics copy guarded guarded-2 --filter k1")
    assert "to itself" in refusal(cluster, "topics copy guarded guarded")
    assert "exists with 1 partitions" in refusal(cluster, "topics copy guarded guarded-2 --partitions 2")
    write(cluster, "guarded", events(10, first=30))
    ottla(cluster, "topics delete-records guarded --before-offset 34 --yes")
    assert "offsets 30 to 33 of guarded-0 were deleted" in refusal(cluster, "topics copy guarded guarded-2")
    assert copy(cluster, "guarded guarded-2 --accept-gaps")["records"] == 6
    ottla(cluster, "topics delete guarded-2")
    assert copy(cluster, "guarded guarded-2")["records"] == 6
    ottla(cluster, "topics delete guarded")
    filled(cluster, "guarded", 50, "--partitions 1")
    assert "an earlier topic named guarded" in refusal(cluster, "topics copy guarded guarded-2")
    assert [copy(cluster, "guarded guarded-2 --append --filter 'key = k1'")["records"] for _ in range(2)] == [1, 0]


def test_timestamps_are_kept_or_replaced_only_on_request(cluster):
    filled(cluster, "stamped", 5, "--config message.timestamp.type=LogAppendTime")
    assert "--set message.timestamp.type=LogAppendTime" in ottla(cluster, "topics copy stamped stamped-2").stderr
    assert read(cluster, "stamped-2") == read(cluster, "stamped")
    filled(cluster, "old", 5)
    assert "would replace the records' timestamps" in refusal(cluster, "topics copy old stamped --append")
    assert "would delete a record" in refusal(cluster, "topics copy old brief --config retention.ms=1h")
    assert copy(cluster, "old brief --new-timestamps")["records"] == 5
    assert min(record.timestamp for record in read(cluster, "brief")) >= NOW


def test_schemas_of_keys_and_values_get_new_ids_and_other_bytes_stay(cluster, other):
    record = lambda name, **fields: {"type": "record", "name": name, "fields": [{"name": n, "type": t} for n, t in fields.items()]}
    for number in range(3):
        register(other, f"unrelated-{number}", record(f"Unrelated{number}", text="string"))
    register(other, "Money", record("Money"))
    register(cluster, "Money", record("Money", cents={"type": "long"}) | {"fields": [{"name": "cents", "type": "long", "default": 0}]})
    money = [{"name": "Money", "subject": "Money", "version": 1}]
    register(cluster, "typed-key", record("Key", id="long"))
    register(cluster, "typed-value", record("Order", total="Money"), references=money)
    named = register(cluster, "com.shop.Refund", record("Refund", why="string"))
    ottla(cluster, "topics create typed --partitions 4")
    lines = "".join(json.dumps({"key": {"id": n % 40}, "value": {"total": {"cents": n}}}) + "\n" for n in range(200))
    ottla(cluster, "produce typed --input json --key-schema latest --value-schema latest", text=lines)
    framed, long = struct.pack(">bi", 0, named), struct.pack(">bi", 0, named) + b"\xff\xff\xff"
    write(cluster, "typed", [{"value": framed + b"\x08late"}, {"value": b"\x06why", "headers": {"__value_schema_id": framed}}, {"key": long, "value": None}])

    assert copy(cluster, f"typed typed-2 --to-bootstrap-server {other.bootstrap}")["schemas"] == 4
    data = lambda lines: sorted(json.dumps([line.get("key", line.get("key_base64")), line["value"]]) for line in lines)
    assert data(json_lines(other, "find typed-2")) == data(json_lines(cluster, "find typed"))
    # A producer of the new cluster frames the keys with the new id, and must find their partitions.
    ottla(other, "produce typed-2 --input json --key-schema latest --value-schema latest --partitioner murmur2", text=lines)
    assert len(histories(record for record in read(other, "typed-2") if record.key)) == 41
    assert copy(cluster, "typed typed-2")["schemas"] == 2
    assert read(cluster, "typed-2") == read(cluster, "typed")


@pytest.mark.parametrize("partitions", [3, 8])
def test_a_stopped_group_continues_in_the_copy_without_a_gap(cluster, partitions):
    topic, group = f"moved-{partitions}", f"stopped-{partitions}"
    filled(cluster, topic, 3000)
    copy(cluster, f"{topic} {topic}-2 --partitions {partitions}")
    with consumer(cluster, group) as client:
        client.commit(offsets=[TopicPartition(topic, index, 800 + index) for index in range(3)], asynchronous=False)
    write(cluster, topic, events(100, first=3000))
    with consumer(cluster, f"running-{partitions}") as client:
        client.commit(offsets=[TopicPartition(topic, 0, 1)], asynchronous=False)
        client.subscribe([topic])
        client.poll(TIMEOUT)
        assert f"group running-{partitions} was not translated: it is running" in refusal(cluster, f"topics copy {topic} {topic}-2 --groups")
    unread, resumed = {record.content for record in read(cluster, topic, group)}, read(cluster, f"{topic}-2", group)
    assert unread <= {record.content for record in resumed}
    firsts = {record.partition: record for record in reversed(resumed)}
    assert all(record.content in unread for record in firsts.values())
    assert partitions != 3 or len(resumed) == len(unread)


def test_a_copy_is_never_more_open_than_its_source(other):
    with TeamCluster() as secured:
        ottla(secured, "topics create pay.cards")
        ottla(secured, "produce pay.cards", text="4111\n")
        secured.add_acl("User:*", "read", "--topic", "pay.", "--prefixed")
        secured.add_acl("User:bob", "read", "--topic", "pay.cards", "--deny")
        secured.add_acl("User:alice", "write", "--topic", "open.", "--prefixed")
        assert "User:bob could read" in refusal(secured, "topics copy pay.cards pay.cards-2")
        assert "User:alice could write" in refusal(secured, "topics copy pay.cards open.cards --acls")
        assert "User:bob could read" in refusal(secured, f"topics copy pay.cards --to-bootstrap-server {other.bootstrap}")
        assert [row["topic"] for row in secured.rows("topics", "list")] == ["pay.cards"]
        copy(secured, "pay.cards pay.cards-2 --acls")
        copy(secured, "pay.cards open.cards --allow-wider-access")
        alice, bob = (secured.run_as(secured.password_login(user), "find", "pay.*") for user in ("alice", "bob"))
        assert (alice.returncode, alice.stdout.count("4111")) == (0, 2)
        assert (bob.returncode, bob.stdout) == (1, "")


def test_the_hash_is_not_guessed_where_the_source_cannot_show_it(cluster):
    filled(cluster, "single", 200, "--partitions 1")
    assert "Choose --partitioner" in refusal(cluster, "topics copy single single-2 --partitions 4")
    ottla(cluster, "topics create unused --partitions 3")
    copy(cluster, "unused unused-2 --partitions 4")
    write(cluster, "unused", events(200))
    assert "Choose --partitioner" in refusal(cluster, "topics copy unused unused-2")
    assert copy(cluster, "unused unused-2 --partitioner crc32")["records"] == 200
    write(cluster, "unused-2", events(200, first=200))
    assert len(histories(read(cluster, "unused-2"))) == 97


def test_records_behind_an_open_transaction_make_a_copy_incomplete(cluster):
    filled(cluster, "held", 5, "--partitions 1")
    writer = producer(cluster, transactional_id="held")
    writer.init_transactions(TIMEOUT)
    writer.begin_transaction()
    writer.produce("held", "open")
    writer.flush(TIMEOUT)
    write(cluster, "held", events(5, first=5))
    assert "has held back 6 offsets of held" in refusal(cluster, "topics copy held held-2 --groups")
    writer.abort_transaction(TIMEOUT)
    assert copy(cluster, "held held-2")["records"] == 5


def commit(cluster, group, topic, offset):
    with consumer(cluster, group) as client:
        client.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)


def test_old_records_do_not_follow_those_of_producers_that_have_moved(cluster):
    filled(cluster, "early", 5, "--partitions 1")
    copy(cluster, "early early-2")
    commit(cluster, "early", "early", 5)
    write(cluster, "early-2", [{"key": "k", "value": "new"}])
    assert copy(cluster, "early early-2 --groups")["groups"] == ["early"]
    write(cluster, "early", [{"key": "k", "value": "old"}])
    commit(cluster, "early", "early", 6)
    assert "other producers have written" in refusal(cluster, "topics copy early early-2 --groups")
    assert copy(cluster, "early early-2 --append")["records"] == 1
    assert "which it would skip" in refusal(cluster, "topics copy early early-2 --groups")
    assert [record.value for record in read(cluster, "early-2", "early")] == [b"new", b"old"]


def test_a_translated_group_follows_a_rewind_until_it_has_read_the_copy(cluster):
    filled(cluster, "rewound", 10, "--partitions 1")
    for offset in (8, 3):
        commit(cluster, "rewound", "rewound", offset)
        copy(cluster, "rewound rewound-2 --groups")
        assert read(cluster, "rewound-2", "rewound")[0].offset == offset
    commit(cluster, "rewound", "rewound-2", 6)
    assert "keeps those offsets" in ottla(cluster, "topics copy rewound rewound-2 --groups").stderr
    assert read(cluster, "rewound-2", "rewound")[0].offset == 6


def test_a_share_group_that_would_miss_the_copied_records_is_named(cluster):
    filled(cluster, "jobs", 5, "--partitions 1")
    ottla(cluster, "configs alter --group workers --set share.auto.offset.reset=earliest")
    ottla(cluster, "consume jobs --share-group workers --count 1")
    assert "share group workers cannot be translated" in refusal(cluster, "topics copy jobs jobs-2 --groups")
    ottla(cluster, "groups reset-offsets workers --topic jobs-2 --to-earliest --execute")
    copy(cluster, "jobs jobs-2 --groups")


def test_a_copy_that_outgrows_its_retention_bytes_is_no_success(cluster):
    ottla(cluster, "topics create packed --partitions 1 --config retention.bytes=2000000 --config segment.bytes=1048576")
    # Zstandard needs two bits for each of these bytes, and LZ4 about five.
    values = ({"value": "".join(random.choices("acgt", k=10_000))} for _ in range(640))
    write(cluster, "packed", values, compression_type="zstd", linger_ms=100)
    for _ in range(2):
        assert "retention.bytes=2000000 deletes the first copied records" in refusal(cluster, "topics copy packed packed-2")
    assert copy(cluster, "packed packed-3 --config retention.bytes=-1")["records"] == 640
    copy(cluster, "packed packed-2 --accept-gaps")
