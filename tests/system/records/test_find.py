"""`ottla find`, the calls behind the console's searches and exports, and the end of `ottla consume`."""

import collections
import csv
import io
import json
import os
import signal
import subprocess
import time

import pytest

from records.model import call, json_lines, new_cluster, ottla, post, producer, read, refusal, running, write
from support.waiting import TIMEOUT, wait_for

NOW = int(time.time() * 1000)
TOPICS = ["shop.orders", "shop.payments", "shop.shipments"]


@pytest.fixture(scope="module")
def cluster():
    with new_cluster() as cluster:
        for step, topic in enumerate(TOPICS):
            ottla(cluster, f"topics create {topic} --partitions 3")
            key = lambda order: "hot" if order % 4 == 0 else f"k{order}"
            events = ({"key": key(n), "value": json.dumps({"order": n}), "timestamp": NOW - 100_000 + 3 * n + step} for n in range(12_000))
            write(cluster, topic, events)
        yield cluster


def test_several_topics_make_one_timeline(cluster):
    found = json_lines(cluster, "find 'shop.*' 'json.order = 4711'")
    assert [(line["topic"], line["value"]) for line in found] == [(topic, '{"order": 4711}') for topic in TOPICS]
    everything = json_lines(cluster, f"find {','.join(TOPICS)}")
    assert [line["timestamp"] for line in everything] == list(range(NOW - 100_000, NOW - 64_000))
    assert json_lines(cluster, "find 'shop*' --newest-first --limit 7") == everything[:-8:-1]
    assert json_lines(cluster, f"find 'shop*' --since {NOW - 99_990} --until {NOW - 99_980}") == everything[10:20]
    consumed = json_lines(cluster, "consume shop.orders shop.orders -o beginning --exit")
    assert sorted(consumed, key=lambda line: line["timestamp"]) == everything[::3]


def test_the_console_continues_a_search_in_the_same_order(cluster):
    request, found = {"topics": ["shop.*"], "filter": "json.order < 40", "limit": 50}, []
    while True:
        responses = call(cluster, "Find", **request)
        found += [(match["topic"], int(match["record"]["offset"])) for response in responses for match in response["records"]]
        if responses[-1]["progress"]["end"] == "ALL_SEARCHED":
            break
        request["ranges"] = responses[-1]["progress"]["remaining"]
    assert found == [(line["topic"], line["offset"]) for line in json_lines(cluster, "find 'shop.*' 'json.order < 40'")]
    assert len(found) == 120


def test_a_count_names_the_hot_key_and_its_filter(cluster):
    records = read(cluster, "shop.orders")
    (partition,) = {record.partition for record in records if record.key == b"hot"}
    hot, other = cluster.rows("find", "shop.orders", "--partition", partition, "--count-by", "key", "--limit", 2)
    assert (hot["value"], hot["records"], hot["max_error"], hot["partition"]) == ("hot", 3000, 0, f"shop.orders-{partition}")
    assert other["records"] == 1
    assert len(ottla(cluster, f"find shop.orders '{hot['filter']}'").stdout.splitlines()) == 3000
    by_partition = {row["value"]: row["records"] for row in cluster.rows("find", "shop.orders", "--count-by", "partition")}
    assert by_partition == collections.Counter(f"shop.orders-{record.partition}" for record in records)
    by_field = cluster.rows("find", "shop.*", "json.order < 2", "--count-by", "json.order")
    assert [(row["value"], row["records"], row["partition"]) for row in by_field] == [("0", 3, None), ("1", 3, None)]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("shop.orders shop.payments", "could be a topic or the text to find"),
        ("'nothing*'", "no topic matches"),
        ("shop.order", "does not exist"),
        ("shop.orders --partition 1-0", "the range 1-0 is empty"),
        ("shop.orders --partition 3", "there is no partition 3"),
        ("shop.orders --count-by order", 'cannot be counted by "order"'),
        ("shop.orders '(a'", "the filter is invalid"),
        ("shop.orders --since 1m --until 2m", "--until must come after --since"),
    ],
)
def test_a_mistake_is_an_error_and_no_empty_result(cluster, line, message):
    assert message in refusal(cluster, f"find {line}")


def test_the_server_parses_the_consoles_partitions_and_offsets(cluster):
    (*_, last) = call(cluster, "Search", topic="shop.orders", partitionList="0, 2", fromOffset="5", order="OLDEST_FIRST")
    assert {found["partition"] for found in last["records"]} <= {0, 2}
    assert min(int(found["record"]["offset"]) for found in last["records"]) == 5
    assert "is not an offset" in call(cluster, "Search", topic="shop.orders", fromOffset="9999999999999999999")
    assert "is empty" in call(cluster, "Fetch", topic="shop.orders", partitionList="0, 2-1")


def test_an_export_has_whole_values(cluster):
    values = ['{\n  "lon":\n  -73.98\n}', "ACME;-12.50", "x" * 3_000_000]
    ottla(cluster, "topics create exported --config max.message.bytes=4000000")
    write(cluster, "exported", [{"value": value} for value in [*values, "=1+1"]], message_max_bytes=4_000_000)
    assert [line["value"] for line in json_lines(cluster, "find exported")] == [*values, "=1+1"]
    text = "".join(response["text"] for response in call(cluster, "Find", topics=["exported"], exportFormat="EXPORT_FORMAT_CSV"))
    csv.field_size_limit(4_000_000)
    assert [row["value"] for row in csv.DictReader(io.StringIO(text, newline=""))] == [*values, "'=1+1"]


def test_no_output_format_sends_a_records_control_characters_to_a_terminal(cluster):
    ottla(cluster, "topics create escapes")
    write(cluster, "escapes", [{"key": "\x1b]0;title\x07", "value": "\x1b[31m"}])
    for options in ("--output text", "--output json", "--output csv", "--count-by key"):
        screen, terminal = os.openpty()
        command = [cluster.binary, "find", "escapes", "--bootstrap-server", cluster.bootstrap, *options.split()]
        subprocess.run(command, stdout=terminal, check=True, timeout=TIMEOUT)
        os.close(terminal)
        shown = b""
        with open(screen, "rb", buffering=0) as output:
            while b"title" not in shown:
                shown += output.read(4096)
        assert b"\x1b]" not in shown and b"\x1b[31m" not in shown, options


def test_uncommitted_records_are_hidden_or_marked_and_never_resent(cluster):
    ottla(cluster, "topics create ledger")
    writer = producer(cluster, transactional_id="ledger")
    writer.init_transactions(TIMEOUT)
    for value, end in [("committed", writer.commit_transaction), ("aborted", writer.abort_transaction), ("open", writer.flush)]:
        writer.begin_transaction()
        writer.produce("ledger", value)
        writer.flush(TIMEOUT)
        end(TIMEOUT)
    marked = ottla(cluster, "find ledger --uncommitted --output json").stdout
    lines = [json.loads(line) for line in marked.splitlines()]
    assert [(line["value"], line.get("outcome")) for line in lines] == [("committed", None), ("aborted", "aborted"), ("open", "unknown")]
    plain = ottla(cluster, "find ledger")
    assert [line.split()[-1] for line in plain.stdout.splitlines()] == ["committed"]
    assert "an open transaction" in plain.stderr
    searched = [found["record"]["outcome"] for response in call(cluster, "Search", topic="ledger") for found in response["records"]]
    assert searched == [f"RECORD_OUTCOME_{outcome}" for outcome in ("UNKNOWN", "ABORTED", "COMMITTED")]

    ottla(cluster, "topics create resent")
    resend = lambda line, **more: call(cluster, "Resend", **{"topic": "ledger", "offset": line["offset"], "toTopic": "resent"} | more)
    assert "was aborted" in resend(lines[1])
    assert "not known to be committed" in resend(lines[2])
    assert "does not exist" in resend(lines[0], toTopic="mistyped")
    assert "created again" in resend(lines[0], topicId="A" * 21 + "Q")
    assert resend(lines[0])[0]["offset"] == "0"
    assert "aborted" in ottla(cluster, "produce resent --input json", text=marked, check=False).stderr
    assert [record.value for record in read(cluster, "resent")] == [b"committed"] * 2
    assert "mistyped" not in ottla(cluster, "topics list").stdout


def test_live_mode_ends_with_the_newest_records_after_a_burst(cluster):
    ottla(cluster, "topics create burst")
    write(cluster, "burst", ({"value": b"x" * 100} for _ in range(30_000)), batch_num_messages=500)
    request = {"topic": "burst", "earliest": {}, "newestRecords": 1000, "maxBytes": 100_000}
    offsets, skipped = [], 0
    with post(cluster, "/api/ottla.v1.Records/Fetch", request) as stream:
        while offsets[-1:] != [29_999]:
            response = json.loads(stream.readline())
            offsets += [int(record["offset"]) for record in response["records"]]
            skipped += int(response["skippedOffsets"])
    assert offsets[-2000:] == list(range(28_000, 30_000))
    assert len(offsets) + skipped == 30_000 > 2 * len(offsets)


def test_ctrl_c_and_a_closed_pipe_end_a_search(cluster):
    with running(cluster, "find 'shop.*' --output json") as command:
        first = command.stdout.readline()
        command.send_signal(signal.SIGINT)
        lines = [json.loads(line) for line in [first, *command.stdout]]
        assert (command.wait(TIMEOUT), len(lines) < 36_000) == (130, True)
        assert "interrupted" in command.stderr.read()
    with running(cluster, "find 'shop.*'") as command:
        command.stdout.readline()
        command.stdout.close()
        assert (command.wait(TIMEOUT), command.stderr.read()) == (0, "")


def test_consume_ends_on_several_live_topics_and_feeds_a_pipe_at_once(cluster):
    writer = producer(cluster, linger_ms=0)

    def write_more():
        for topic in ("live-a", "live-b"):
            writer.produce(topic, topic)
        return writer.flush(TIMEOUT) == 0

    write_more()
    for options in ("-o -10", "--group readers --from-beginning"):
        with running(cluster, f"consume live-a live-b {options} --exit") as command:
            wait_for("the command to end", lambda: write_more() and command.poll() is not None, pause=0)
            assert (command.returncode, set(command.stdout.read().split())) == (0, {"live-a", "live-b"})
    assert len(ottla(cluster, "consume shop.orders shop.payments --until end --count 12005").stdout.splitlines()) == 12_005
    with running(cluster, "consume live-a -o -1") as command:
        assert command.stdout.readline() == "live-a\n"


@pytest.mark.slow
def test_a_search_outlives_its_broker_and_names_an_offline_partition():
    with new_cluster(brokers=3, broker_session_timeout_ms=3000, broker_heartbeat_interval_ms=500) as cluster:
        ottla(cluster, "topics create safe --partitions 3 --replication-factor 3")
        cluster.create("single", [1])
        write(cluster, "safe", ({"value": f"{n:0500}"} for n in range(40_000)))
        with running(cluster, "find safe --output json") as command:
            lines = [command.stdout.readline()]
            cluster.kill(1)
            lines += command.stdout
            assert command.wait(TIMEOUT) == 0, command.stderr.read()
        assert sorted(int(json.loads(line)["value"]) for line in lines) == list(range(40_000))
        result = ottla(cluster, "find 's*' --count-by topic", check=False)
        assert (result.returncode, "40000" in result.stdout, "single-0 was not searched" in result.stderr) == (1, True, True)
