"""Running groups of stock clients are paused, rewound and resumed."""

import collections
import contextlib
import json
import os
import threading
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, ShareConsumer, TopicPartition
from kafka.protocol.consumer import JoinGroupRequest
from running import Running

from queues.commands import column, ottla, program, started
from support.cluster import Cluster
from support.site import Site
from support.waiting import TIMEOUT, wait_for

SETTINGS = {
    "group.initial.rebalance.delay.ms": 0,
    "group.consumer.min.heartbeat.interval.ms": 200,
    "group.consumer.heartbeat.interval.ms": 200,
    "group.share.min.heartbeat.interval.ms": 200,
    "group.share.heartbeat.interval.ms": 200,
}
CLASSIC = {"heartbeat.interval.ms": 200}
STATIC = {"group.instance.id": "instance"}
KIP_848 = {"group.protocol": "consumer"}
LIBRDKAFKA = {
    "eager": CLASSIC,
    "cooperative": CLASSIC | {"partition.assignment.strategy": "cooperative-sticky"},
    "static": CLASSIC | STATIC,
    "consumer": KIP_848,
    "consumer-static": KIP_848 | STATIC,
}
JAVA = LIBRDKAFKA | {"cooperative": CLASSIC | {"partition.assignment.strategy": "org.apache.kafka.clients.consumer.CooperativeStickyAssignor"}}
PARTITIONS = 3


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with started(1, SETTINGS) as cluster:
        yield cluster


def call(cluster: Cluster, method: str, request: dict, broker: int = 1) -> dict:
    url = f"http://{cluster.address(broker)}/api/ottla.v1.{method}"
    headers = {"Content-Type": "application/json", "Ottla-Console": "1"}
    with urllib.request.urlopen(urllib.request.Request(url, json.dumps(request).encode(), headers), timeout=TIMEOUT) as response:
        return json.load(response)


class Application:
    """A group with its own topic of the same name, and the values that its members have received."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster, self.name, self.received, self.sent = cluster, name, [], []
        self.cleanup, self.stop = contextlib.ExitStack(), threading.Event()
        ottla(cluster, f"topics create {name} --partitions {PARTITIONS}")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop.set()
        self.cleanup.close()

    def settings(self, own: dict, member: int) -> dict:
        instance = {key: f"{value}-{member}" for key, value in STATIC.items() if key in own}
        return {"bootstrap.servers": self.cluster.bootstrap, "group.id": self.name, "auto.offset.reset": "earliest"} | own | instance

    def add_librdkafka(self, own: dict, member: int = 0, topics=()) -> None:
        def consume():
            settings = self.settings(own, member) | {"auto.commit.interval.ms": 100, "fetch.wait.max.ms": 50, "log_level": 0}
            with contextlib.closing(Consumer(settings)) as consumer:
                consumer.subscribe([self.name, *topics])
                while not self.stop.is_set():
                    self.received.extend(record.value().decode() for record in consumer.consume(100, 0.05) if not record.error())

        self.run(consume)

    def run(self, work) -> None:
        done = self.cleanup.enter_context(ThreadPoolExecutor(1)).submit(work)
        self.cleanup.callback(done.result)

    def add_java(self, own: dict, member: int = 0) -> Running:
        settings = [f"{key}={value}" for key, value in self.settings(own, member).items()]
        running = Running(program("SteeredConsumer", self.name, *settings), self.received.append)
        self.cleanup.callback(running.kill)
        return running

    def send(self, prefix: str, topic: str = "") -> list[str]:
        producer, values = Producer({"bootstrap.servers": self.cluster.bootstrap}), [f"{prefix}{number}" for number in range(9)]
        for number, value in enumerate(values):
            producer.produce(topic or self.name, value, partition=number % PARTITIONS)
        assert producer.flush(TIMEOUT) == 0
        self.sent += values
        return values

    def groups(self, command: str, *options: str, check: bool = True):
        return self.cluster.ottla("groups", command, self.name, *options, check=check)

    def wait_for_members(self, count: int) -> None:
        wait_for(f"{count} members", lambda: sum(map(bool, column(self.cluster, f"groups describe {self.name}", "assignment"))) == count)

    def wait_until_read(self, times: dict[str, int]) -> None:
        """Waits until the group has committed everything, and checks how often it has received each value."""
        wait_for("the records", lambda: collections.Counter(times) <= collections.Counter(self.received))
        wait_for("the commits", lambda: set(column(self.cluster, f"groups lag {self.name}", "lag")) == {0})
        assert collections.Counter(self.received) == times

    def steer(self, members: int) -> None:
        self.wait_for_members(members)
        first = self.send("first")
        self.wait_until_read(dict.fromkeys(first, 1))

        self.groups("pause")
        rows = self.cluster.rows("groups", "describe", self.name)
        assert [(row["assignment"], row["paused_topics"]) for row in rows] == [(None, "*")] * members
        second = self.send("second")
        assert set(column(self.cluster, f"groups lag {self.name}", "cause")) == {"paused"}
        self.groups("reset-offsets", "--to-offset=1", "--execute")
        assert column(self.cluster, f"groups describe {self.name}", "member") == [row["member"] for row in rows]
        assert sorted(self.received) == first
        self.groups("resume")
        self.wait_until_read(dict.fromkeys(first[:3] + second, 1) | dict.fromkeys(first[3:], 2))

        self.wait_for_members(members)
        self.received.clear()
        assert "--remove-members" in self.groups("reset-offsets", "--to-earliest").stderr
        assert "has members" in self.groups("reset-offsets", "--to-earliest", "--execute", check=False).stderr
        self.groups("reset-offsets", "--to-earliest", "--remove-members", "--execute")
        # A member that joins first may have to hand over records that it has not committed.
        wait_for("the replay", lambda: set(self.received) == set(self.sent))


@pytest.mark.parametrize("kind", LIBRDKAFKA)
def test_librdkafka_is_paused_rewound_and_resumed(cluster: Cluster, kind: str) -> None:
    with Application(cluster, f"c-{kind}") as application:
        for member in range(2):
            application.add_librdkafka(LIBRDKAFKA[kind], member)
        application.steer(2)


@pytest.mark.kafka
@pytest.mark.parametrize("kind", [kind if kind in ("cooperative", "consumer") else pytest.param(kind, marks=pytest.mark.slow) for kind in JAVA])
def test_java_is_paused_rewound_and_resumed(cluster: Cluster, kind: str) -> None:
    with Application(cluster, f"java-{kind}") as application:
        application.add_java(JAVA[kind])
        application.steer(1)


@pytest.mark.kafka
@pytest.mark.slow
@pytest.mark.parametrize("kind", ["eager", "consumer"])
def test_a_member_that_is_busy_during_a_rewind_cannot_undo_it(cluster: Cluster, kind: str) -> None:
    with Application(cluster, f"busy-{kind}") as application:
        member = application.add_java(JAVA[kind])
        application.wait_until_read(dict.fromkeys(application.send("old"), 1))
        cluster.ottla("produce", application.name, text="hold\n")
        wait_for("the member to be busy", lambda: "hold" in application.received)
        application.received.clear()
        application.groups("reset-offsets", "--to-earliest", "--remove-members", "--execute")
        member.tell("")
        application.wait_until_read(dict.fromkeys([*application.sent, "hold"], 1))


@pytest.mark.parametrize("kind", ["eager", "consumer"])
def test_a_member_that_repeats_its_last_commit_cannot_undo_a_rewind_during_a_pause(cluster: Cluster, kind: str) -> None:
    with Application(cluster, f"repeats-{kind}") as application:
        commits = []

        def consume():
            settings, positions = application.settings(LIBRDKAFKA[kind], 0) | {"enable.auto.commit": False, "log_level": 0}, {}
            with contextlib.closing(Consumer(settings)) as consumer:
                consumer.subscribe([application.name])
                while not application.stop.is_set():
                    for record in consumer.consume(100, 0.05):
                        application.received.append(record.value().decode())
                        positions[record.partition()] = TopicPartition(record.topic(), record.partition(), record.offset() + 1)
                    with contextlib.suppress(KafkaException):
                        commits.append(consumer.commit(offsets=list(positions.values()), asynchronous=False))

        first = application.send("first")
        application.run(consume)
        application.wait_until_read(dict.fromkeys(first, 1))
        application.groups("pause")
        application.groups("reset-offsets", "--to-earliest", "--execute")
        commits.clear()
        wait_for("late commits", lambda: len(commits) > 2)
        assert column(cluster, f"groups lag {application.name}", "committed_offset") == [0] * PARTITIONS
        application.groups("resume")
        application.wait_until_read(dict.fromkeys(first, 2))


def test_a_pause_keeps_the_place_in_partitions_without_a_commit(cluster: Cluster) -> None:
    with Application(cluster, "idle") as application:
        cluster.ottla("produce", "idle", "--partition=0", text="before the group\n")
        application.add_librdkafka(CLASSIC | {"auto.offset.reset": "latest"})
        application.wait_for_members(1)
        assert "--topic idle:0 --to-latest" in application.groups("pause", check=False).stderr
        application.groups("reset-offsets", "--topic=idle:0", "--to-latest", "--remove-members", "--execute")
        application.wait_for_members(1)
        members = column(cluster, "groups describe idle", "member")
        application.groups("pause")
        assert column(cluster, "groups describe idle", "member") == members
        held = application.send("held")
        assert column(cluster, "groups lag idle", "lag") == [3] * PARTITIONS
        application.groups("resume")
        application.wait_until_read(dict.fromkeys(held, 1))


@pytest.mark.parametrize("kind", ["cooperative", "consumer"])
def test_one_topic_is_paused_while_the_others_are_read(cluster: Cluster, kind: str) -> None:
    with Application(cluster, f"part-{kind}") as application:
        other = f"other-{kind}"
        ottla(cluster, f"topics create {other} --partitions {PARTITIONS}")
        application.add_librdkafka(LIBRDKAFKA[kind], topics=[other])
        application.wait_for_members(1)
        assert "does not exist" in application.groups("pause", "--topic=mistyped", check=False).stderr
        application.groups("pause", "--topic", application.name)
        held, read = application.send("held"), application.send("read", other)
        wait_for("the other topic", lambda: len(application.received) >= len(read))
        assert sorted(application.received) == read
        notes = json.loads(cluster.ottla("doctor", "--json", check=False).stdout)["notes"]
        assert any(note["check"] == "paused-group" and application.name in note["subject"] for note in notes)
        application.groups("resume", "--topic", application.name)
        application.wait_until_read(dict.fromkeys(held + read, 1))


def test_a_share_group_is_paused_but_not_reset_while_it_runs(cluster: Cluster) -> None:
    with Application(cluster, "shared") as application:

        def consume():
            with contextlib.closing(ShareConsumer({"bootstrap.servers": cluster.bootstrap, "group.id": "shared"})) as consumer:
                consumer.subscribe(["shared"])
                while not application.stop.is_set():
                    application.received.extend(job.value().decode() for job in consumer.poll(0.1) or [] if not job.error())

        ottla(cluster, "configs alter --group shared --set share.auto.offset.reset=earliest")
        application.run(consume)
        wait_for("the waiting reader to be listed", lambda: cluster.rows("clients", "--topic=shared"))
        first = application.send("first")
        application.wait_until_read(dict.fromkeys(first, 1))
        application.groups("pause")
        # These end a fetch that was already waiting.
        application.send("last")
        second = application.send("second")
        assert "would be refused" in application.groups("reset-offsets", "--to-earliest").stderr
        assert "has members" in application.groups("reset-offsets", "--to-earliest", "--remove-members", "--execute", check=False).stderr
        assert sum(column(cluster, "groups lag shared", "lag")) >= len(second) and set(second).isdisjoint(application.received)
        application.groups("resume")
        application.wait_until_read(dict.fromkeys(application.sent, 1))


def test_a_transaction_of_a_removed_member_cannot_undo_a_rewind(cluster: Cluster) -> None:
    with Application(cluster, "pipeline") as application:
        application.send("input")
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "pipeline", "log_level": 0})
        producer.init_transactions(TIMEOUT)
        with contextlib.closing(Consumer(application.settings({"enable.auto.commit": False}, 0))) as consumer:
            consumer.subscribe(["pipeline"])
            wait_for("a record", lambda: consumer.poll(0.1))
            member = consumer.consumer_group_metadata()
            producer.begin_transaction()
            producer.send_offsets_to_transaction([TopicPartition("pipeline", 0, 2)], member, TIMEOUT)
            application.groups("reset-offsets", "--to-offset=1", "--remove-members", "--execute")
            producer.commit_transaction(TIMEOUT)
            producer.begin_transaction()
            with pytest.raises(KafkaException, match="UNKNOWN_MEMBER_ID"):
                producer.send_offsets_to_transaction([TopicPartition("pipeline", 0, 3)], member, TIMEOUT)
            producer.abort_transaction(TIMEOUT)
            assert column(cluster, "groups lag pipeline", "committed_offset") == [1] * PARTITIONS


@pytest.mark.parametrize("kind", ["eager", "consumer"])
def test_a_late_transaction_aborts_during_a_pause_and_a_member_that_reads_on_commits(cluster: Cluster, kind: str) -> None:
    with Application(cluster, f"late-{kind}") as application:
        name = application.name
        application.groups("reset-offsets", "--topic", name, "--to-earliest", "--execute")
        application.send("input")
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": name, "log_level": 0})
        producer.init_transactions(TIMEOUT)
        with contextlib.closing(Consumer(application.settings(LIBRDKAFKA[kind] | {"enable.auto.commit": False}, 0))) as consumer:

            def seek(_, partitions):
                """With offsets of its own, the consumer never fetches the group's."""
                consumer.assign([TopicPartition(name, assigned.partition, 0) for assigned in partitions])

            def poll_until(what, condition):
                wait_for(what, lambda: (consumer.poll(0.05), condition())[1])

            consumer.subscribe([name], **({"on_assign": seek} if kind == "eager" else {}))
            poll_until("the assignment", consumer.assignment)
            with ThreadPoolExecutor(1) as pool:
                paused = pool.submit(application.groups, "pause")
                poll_until("the pause", paused.done)
                paused.result()
            application.groups("reset-offsets", "--to-offset=1", "--execute")
            producer.begin_transaction()
            with pytest.raises(KafkaException, match="ILLEGAL_GENERATION"):
                producer.send_offsets_to_transaction([TopicPartition(name, 0, 3)], consumer.consumer_group_metadata(), TIMEOUT)
            producer.abort_transaction(TIMEOUT)
            assert column(cluster, f"groups lag {name}", "committed_offset") == [1] * PARTITIONS

            application.groups("resume")
            poll_until("the assignment", consumer.assignment)
            for offset in (2, 3):
                consumer.commit(offsets=[TopicPartition(name, 0, offset)], asynchronous=False)
            producer.begin_transaction()
            producer.send_offsets_to_transaction([TopicPartition(name, 1, 2)], consumer.consumer_group_metadata(), TIMEOUT)
            producer.commit_transaction(TIMEOUT)
            wait_for("the commits", lambda: column(cluster, f"groups lag {name}", "committed_offset") == [3, 2, 1])


@pytest.mark.parametrize(("protocol_type", "protocol", "reason"), [("connect", "sessioned", "Kafka Connect"), ("consumer", "stream", "Kafka Streams")])
def test_workers_and_streams_are_refused_with_the_reason(cluster: Cluster, protocol_type: str, protocol: str, reason: str) -> None:
    with Application(cluster, protocol) as application:
        application.groups("reset-offsets", "--topic", protocol, "--to-earliest", "--execute")
        offered = [JoinGroupRequest.JoinGroupRequestProtocol(name=protocol, metadata=b"")]
        join = JoinGroupRequest[1](group_id=protocol, session_timeout_ms=300_000, rebalance_timeout_ms=300_000, member_id="", protocol_type=protocol_type, protocols=offered)
        assert cluster.request(1, join).error_code == 0
        assert reason in application.groups("reset-offsets", "--to-latest").stderr
        for refused in (["pause"], ["reset-offsets", "--to-latest", "--remove-members", "--execute"]):
            result = application.groups(*refused, check=False)
            assert result.returncode == 1 and reason in result.stderr


@pytest.mark.kafka
@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["classic", "streams"])
def test_a_stopped_streams_application_starts_only_after_the_pause(protocol: str) -> None:
    with started(1, SETTINGS) as cluster, Application(cluster, "word-count") as application:
        ottla(cluster, "topics create lines")
        ottla(cluster, "topics create counts")
        application.groups("reset-offsets", "--topic=lines", "--to-earliest", "--execute")
        application.groups("pause")
        cluster.ottla("produce", "lines", text="word\n")
        settings = [f"bootstrap.servers={cluster.bootstrap}", "application.id=word-count", f"state.dir={cluster.root}/state"]
        application.cleanup.callback(Running(program("StreamsCounter", "lines", "counts", *settings, f"group.protocol={protocol}")).kill)
        wait_for("the refused join", lambda: "Kafka Streams cannot join" in cluster.log(1))
        assert column(cluster, "groups lag word-count", "lag") == [1]
        application.groups("resume")
        wait_for("the count", lambda: cluster.read("counts"))
        for refused in (["pause"], ["reset-offsets", "--to-earliest", "--remove-members", "--execute"]):
            assert "Kafka Streams" in application.groups(*refused, check=False).stderr


def test_a_confirmed_plan_is_applied_exactly_or_not_at_all(cluster: Cluster) -> None:
    def reset(**fields) -> dict:
        return call(cluster, "Admin/ResetGroupOffsets", {"groupId": "planned", **fields})

    with Application(cluster, "planned") as application:
        application.send("old")
        application.groups("reset-offsets", "--topic=planned:0", "--to-offset=2", "--execute")
        latest, shift = reset(latest={}), reset(shiftBy="-1")
        assert (len(latest["offsets"]), len(shift["offsets"])) == (PARTITIONS, 1)
        application.send("new")
        assert "error" not in reset(plan=latest["plan"], execute=True)
        assert "preview it again" in reset(plan=shift["plan"], execute=True)["error"]["message"]
        assert column(cluster, "groups lag planned", "committed_offset") == [3] * PARTITIONS

        missing = reset(earliest={}, topics=[{"topic": "planned", "partitions": [0, 99]}])
        assert "plan" not in missing and "planned-99" in missing["refusal"]
        earliest = reset(earliest={})["plan"]
        ottla(cluster, "topics delete-records planned --all --yes")
        assert "has been deleted" in reset(plan=earliest, execute=True)["error"]["message"]
        ottla(cluster, "topics delete planned")
        ottla(cluster, f"topics create planned --partitions {PARTITIONS}")
        assert "replaced" in reset(plan=earliest, execute=True)["error"]["message"]


def test_a_skip_passes_aborted_records_only_when_told(cluster: Cluster) -> None:
    with Application(cluster, "aborted") as application:
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "aborted"})
        producer.init_transactions(TIMEOUT)
        for count, end in ((1, producer.commit_transaction), (3, producer.abort_transaction), (1, producer.commit_transaction)):
            producer.begin_transaction()
            for _ in range(count):
                producer.produce("aborted", "value", partition=0)
            producer.flush(TIMEOUT)
            end(TIMEOUT)
        application.groups("reset-offsets", "--topic=aborted:0", "--to-offset=1", "--execute")
        skip = ("skip", "--topic=aborted", "--partition=0", "--execute")
        assert "skip offset 6 instead" in application.groups(*skip).stderr
        assert column(cluster, "groups lag aborted", "committed_offset") == [3]
        assert "aborted records from offset 3 to 5" in application.groups(*skip, "--offset=6").stderr
        assert column(cluster, "groups lag aborted", "committed_offset") == [7]


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["cooperative", "consumer"])
def test_a_pause_outlasts_its_coordinator_and_a_restart(kind: str) -> None:
    with started(3, SETTINGS | {"broker.session.timeout.ms": 6000}) as cluster, Application(cluster, "moving") as application:
        application.add_librdkafka(LIBRDKAFKA[kind])
        first = application.send("first")
        application.wait_until_read(dict.fromkeys(first, 1))
        application.groups("pause")
        second = application.send("second")
        cluster.kill(*column(cluster, "groups describe moving", "coordinator"))
        wait_for("the new coordinator", lambda: column(cluster, "groups lag moving", "cause") == ["paused"] * PARTITIONS)
        cluster.stop(*filter(cluster.is_running, cluster.nodes))
        cluster.resume()
        wait_for("the member", lambda: any(row["connections"] for row in cluster.rows("clients", "--client-id=rdkafka")))
        application.groups("pause")
        assert sorted(application.received) == first
        application.groups("resume")
        application.wait_until_read(dict.fromkeys(first + second, 1))


@pytest.mark.slow
def test_a_standby_keeps_the_pause_after_a_failover() -> None:
    with Site() as primary, Site() as standby:
        primary.create("orders")
        primary.ottla("groups", "reset-offsets", "billing", "--topic=orders", "--to-earliest", "--execute")
        primary.ottla("groups", "pause", "billing")
        standby.link(primary)
        standby.mirror("failover", "--yes")
        assert "paused" in standby.ottla("groups", "lag", "billing")
        standby.ottla("groups", "resume", "billing")
        assert "paused" not in standby.ottla("groups", "lag", "billing")


@pytest.mark.release
def test_no_group_is_paused_while_a_rollback_is_possible() -> None:
    with Cluster(1, settings=SETTINGS, binary=os.environ["OTTLA_LAST_RELEASE_BIN"]) as cluster, Application(cluster, "rolling") as application:

        def restart(binary: str) -> None:
            cluster.stop(*cluster.nodes)
            cluster.binary = binary
            cluster.resume()

        application.add_librdkafka(CLASSIC)
        first = application.send("first")
        application.wait_until_read(dict.fromkeys(first, 1))
        restart(os.environ["OTTLA_BIN"])
        assert "features upgrade" in application.groups("pause", check=False).stderr
        application.groups("reset-offsets", "--to-earliest", "--remove-members", "--execute")
        application.wait_until_read(dict.fromkeys(first, 2))
        restart(os.environ["OTTLA_LAST_RELEASE_BIN"])
        application.wait_until_read(dict.fromkeys(first, 2) | dict.fromkeys(application.send("second"), 1))


def test_concurrent_redrives_send_each_letter_once_and_lost_letters_can_be_discarded() -> None:
    with started(3) as cluster:
        for topic in ("jobs", "letters"):
            ottla(cluster, f"topics create {topic} --partitions 1")
        cluster.ottla("produce", "letters", text="".join(f"{number}\n" for number in range(300)))
        previewed = call(cluster, "Records/RedriveWithOptions", {"redrive": {"topic": "letters"}, "toTopic": "jobs"})["ranges"]
        cluster.ottla("produce", "letters", text="later\n")

        def redrive(broker: int) -> None:
            ranges = previewed
            while ranges:
                request = {"redrive": {"topic": "letters", "ranges": ranges, "execute": True}, "toTopic": "jobs"}
                response = call(cluster, "Records/RedriveWithOptions", request, broker)
                assert not response.get("error")
                ranges = response.get("remaining")

        with ThreadPoolExecutor() as pool:
            list(pool.map(redrive, cluster.brokers))
        assert [int(record.value) for record in cluster.read("jobs")] == list(range(300))
        assert "--discard" in cluster.ottla("groups", "redrive", "letters", "--all", "--execute", check=False).stderr
        assert column(cluster, "groups redrive letters --all --discard --execute", "discarded") == [1]
        assert "nothing to send back" in cluster.ottla("groups", "redrive", "letters", "--all").stderr
        assert "sends all of them again" in cluster.ottla("groups", "delete", "ottla-redrive-letters").stderr


@pytest.mark.slow
def test_a_deletion_says_that_the_clients_of_a_lost_broker_are_unknown() -> None:
    with started(3) as cluster:
        ottla(cluster, "topics create orders --partitions 1")
        cluster.kill(3)
        assert "others may be missing (broker 3" in cluster.ottla("topics", "delete", "orders").stderr
