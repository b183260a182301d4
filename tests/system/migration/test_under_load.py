"""Moves a running application from three Kafka brokers to three Ottla brokers, and verifies the copy.

The link uses TLS and SCRAM. One broker on each side is killed during the copy. The clients move as they would after a change
in DNS: their bootstrap name gets Ottla's address, and Kafka goes away. RECORDS_PER_SECOND sets the
producer's rate. The Streams application must keep up with it, so lower it on a busy machine.
"""

import os
import subprocess
import time
from collections import Counter, defaultdict
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from migration.clients import PARTITIONS, Clients, results
from migration.linked_cluster import LinkedCluster
from migration.records import read_topic, read_values, stored_batches
from support import java
from support.site import retry_until
from support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, pytest.mark.kafka]

RECORDS_PER_SECOND = int(os.environ.get("RECORDS_PER_SECOND", "1000"))
# Old records of 1,000 bytes, which keep the rate-limited link busy while brokers are killed.
HISTORY_RECORDS = 30_000
BOOTSTRAP_NAME, OTTLA_HOST = "bootstrap.test", "127.0.0.2"
# The link's permissions, as docs/migration.md lists them.
PERMISSIONS = [
    (ResourceType.TOPIC, "*", AclOperation.READ),
    (ResourceType.TOPIC, "*", AclOperation.DESCRIBE_CONFIGS),
    (ResourceType.BROKER, "kafka-cluster", AclOperation.DESCRIBE),
    (ResourceType.BROKER, "kafka-cluster", AclOperation.DESCRIBE_CONFIGS),
    (ResourceType.GROUP, "*", AclOperation.DESCRIBE),
    (ResourceType.TRANSACTIONAL_ID, "*", AclOperation.DESCRIBE),
]


class Application:
    """The process that runs Application.java."""

    def __init__(self, kafka: LinkedCluster, folder: Path) -> None:
        self.folder = folder
        folder.mkdir()
        self.resolve_bootstrap_to("127.0.0.1")
        names = [f"-Djdk.net.hosts.file={folder}/hosts", "-Dsun.net.inetaddr.ttl=0"]
        program = ["-cp", f"{java.client_jars()}/*", str(Path(__file__).with_name("Application.java"))]
        arguments = [kafka.bootstrap().replace("127.0.0.1", BOOTSTRAP_NAME), str(folder), str(RECORDS_PER_SECOND)]
        with (folder / "log").open("w") as log:
            command = [*java.JAVA, *names, *program, *arguments]
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)

    def resolve_bootstrap_to(self, address: str) -> None:
        (self.folder / "hosts.new").write_text(f"{address} {BOOTSTRAP_NAME}\n127.0.0.1 localhost {os.uname().nodename}\n")
        (self.folder / "hosts.new").replace(self.folder / "hosts")

    def command(self, line: str) -> None:
        print(line, file=self.process.stdin, flush=True)
        assert self.process.stdout.readline() == "ok\n", f"the application failed; see {self.folder}/log"

    def events(self, name: str) -> list[list[str]]:
        """The complete lines of one of its files, each as time, partition, offset and value."""
        assert self.process.poll() is None, f"the application failed; see {self.folder}/log"
        file = self.folder / name
        return [line.split(" ", 3) for line in file.read_text().split("\n")[:-1]] if file.exists() else []

    def wait_for_more(self, count: int) -> None:
        """Waits until the producer has written, and the group has read, this many more records."""
        for name, wanted in [(name, len(self.events(name)) + count) for name in ("acknowledged", "consumed")]:
            retry_until(f"{count} more {name} records", lambda name=name, wanted=wanted: len(self.events(name)) >= wanted)


def start_kafka(kafka: LinkedCluster) -> list[str]:
    """Starts Kafka with TLS on its SASL listener, fills it, and returns the options for reading it."""
    key, certificate, store = (kafka.root / name for name in ("key.pem", "certificate.pem", "store.pem"))
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=kafka -addext subjectAltName=IP:127.0.0.1"
    leaf = ["-addext", "basicConstraints=CA:FALSE"]
    subprocess.run([*request.split(), *leaf, "-keyout", key, "-out", certificate], check=True, capture_output=True)
    store.write_text(key.read_text() + certificate.read_text())
    protocols = "ADMIN:PLAINTEXT,CLIENT:SASL_SSL,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT"
    kafka.configure({"listener.security.protocol.map": protocols, "ssl.keystore.type": "PEM", "ssl.keystore.location": store})
    kafka.format_and_start()

    clients = Clients(kafka)
    results(clients.admin.create_topics([NewTopic(topic, PARTITIONS, 3) for topic in ("words", "counts", "history")]))
    scram = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
    results(clients.admin.alter_user_scram_credentials([UserScramCredentialUpsertion("mover", scram, b"secret")]))
    literal, allow = ResourcePatternType.LITERAL, AclPermissionType.ALLOW
    acls = [AclBinding(kind, name, literal, "User:mover", "*", operation, allow) for kind, name, operation in PERMISSIONS]
    results(clients.admin.create_acls(acls))
    clients.connect()
    producer = Producer(clients.anonymous | {"enable.idempotence": True, "batch.size": 65536, "queue.buffering.max.messages": 0})
    for number in range(HISTORY_RECORDS):
        producer.produce("history", os.urandom(1000), partition=number % PARTITIONS)
    assert producer.flush(TIMEOUT) == 0

    file = kafka.root / "source.properties"
    file.write_text(
        f"bootstrap.servers={kafka.bootstrap('CLIENT')}\n"
        f"security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={certificate}\n"
        "socket.connection.setup.timeout.ms=60000\n"
        "sasl.mechanism=SCRAM-SHA-256\n"
        'sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="mover" password="secret";\n'
    )
    return ["--source-config", str(file)]


def start_ottla(ottla: LinkedCluster, kafka: LinkedCluster) -> None:
    """Starts Ottla with one more listener, which has Kafka's ports on another address."""
    for node, twin in zip(ottla.nodes, kafka.nodes, strict=True):
        file = node.file("ottla")
        text = file.read_text().replace("\nlisteners=", f"\nlisteners=MOVED://{OTTLA_HOST}:{twin.ports['ADMIN']},")
        file.write_text(text.replace("protocol.map=", "protocol.map=MOVED:PLAINTEXT,"))
    ottla.format_and_start()


def copy_through_failures(kafka: LinkedCluster, ottla: LinkedCluster, application: Application, source: list[str]) -> None:
    def lag() -> int | None:
        return next((link["lag"] for link in ottla.mirror_rows("list") if link["topics"]), None)

    ottla.mirror("create", "old", *source, "--rate-limit", "200K")
    for cluster in (kafka, ottla):
        application.wait_for_more(3 * RECORDS_PER_SECOND)
        left = retry_until("a known lag", lag)
        assert left > 10 * RECORDS_PER_SECOND, "the copy has nearly finished"
        node = cluster.kill_leader("words")
        print(f"killed {cluster.system} node {node.id}, a leader, with {left:,} offsets left to copy", flush=True)
    application.wait_for_more(5 * RECORDS_PER_SECOND)
    for cluster in (kafka, ottla):
        cluster.restart()
    print("restarted both nodes", flush=True)
    ottla.mirror("throttle", "old", "8M")
    deadline = time.monotonic() + TIMEOUT
    # Streams deletes the records of its repartition topic once it has processed them, which overtakes a mirror that lags.
    while subprocess.run(ottla.mirror_command("status", "old", "--wait-for-lag", "1000"), check=False).returncode != 0:
        assert time.monotonic() < deadline, "the link does not catch up"
        ottla.mirror("resync", "old", "--topics", ".*-repartition", "--yes")
        time.sleep(2)


def streams_lag(kafka: LinkedCluster) -> int:
    """The number of words that are not counted yet, plus the transaction markers among them."""
    consumer = Consumer({"bootstrap.servers": kafka.bootstrap(), "group.id": "counter", "isolation.level": "read_uncommitted"})
    inputs = [TopicPartition(topic, at) for topic in ("words", "counter-counts-repartition") for at in range(PARTITIONS)]
    committed = consumer.committed(inputs, TIMEOUT)
    lag = sum(consumer.get_watermark_offsets(one, TIMEOUT)[1] - one.offset for one in committed)
    consumer.close()
    return lag


def cut_over(kafka: LinkedCluster, ottla: LinkedCluster, application: Application) -> int:
    """Moves the clients, and returns the time in milliseconds at which Kafka was gone."""
    retry_until("Streams to catch up", lambda: streams_lag(kafka) < max(2000, 3 * RECORDS_PER_SECOND))
    application.command("hold")
    started = time.monotonic()
    ottla.mirror("promote", "old")
    print(f"the promotion took {time.monotonic() - started:.1f} s", flush=True)
    application.resolve_bootstrap_to(OTTLA_HOST)
    kafka.crash()
    moved_ms = int(time.time() * 1000)
    application.command("send")
    application.wait_for_more(15 * RECORDS_PER_SECOND)
    application.command("hold")
    return moved_ms


def check_producer(ottla: LinkedCluster, application: Application, moved_ms: int) -> None:
    events = application.events("acknowledged")
    acknowledged = {(int(partition), int(offset)): value.encode() for _, partition, offset, value in events}
    assert len(acknowledged) == len(events), "two records were acknowledged at one offset"
    assert read_values(ottla.bootstrap(), "words") == acknowledged
    times = [int(event[0]) for event in events]
    before, after = [at for at in times if at < moved_ms], [at for at in times if at >= moved_ms]
    print(f"ok: {len(events):,} acknowledged records ({len(before):,} by Kafka) are at their offsets, and there is no other")
    print(f"writes paused for {(after[0] - before[-1]) / 1000:.1f} s at the cut-over")
    longest = max(later - earlier for earlier, later in pairwise(before))
    print(f"the longest pause before it, with the broker failures, was {longest / 1000:.1f} s", flush=True)


def check_group(application: Application, moved_ms: int) -> None:
    wanted = {(partition, offset) for _, partition, offset, _ in application.events("acknowledged")}
    retry_until("the group's last records", lambda: {(event[1], event[2]) for event in application.events("consumed")} == wanted)
    events = application.events("consumed")
    before = [(event[1], event[2]) for event in events if int(event[0]) < moved_ms]
    after = [event for event in events if int(event[0]) >= moved_ms]
    on_ottla = [(event[1], event[2]) for event in after]
    assert set(before).isdisjoint(on_ottla), "a record that was read from Kafka was read again from Ottla"
    print("ok: the KIP-848 group read every record, and none from both clusters")
    # A member can fetch from Ottla before it has joined again, and cannot commit those records.
    repeated = [len(reads) - len(set(reads)) for reads in (before, on_ottla)]
    print(f"records read twice because of a rebalance: {repeated[0]} on Kafka, {repeated[1]} on Ottla")
    print(f"it continued {(int(after[0][0]) - moved_ms) / 1000:.1f} s after Kafka was gone", flush=True)


def check_counts(ottla: LinkedCluster, application: Application, moved_ms: int) -> None:
    totals = Counter(event[3].split()[0] for event in application.events("acknowledged"))

    def complete_counts() -> dict[str, list[int]] | None:
        counts = defaultdict(list)
        for record in read_topic(ottla.bootstrap(), "counts").values():
            counts[record.key().decode()].append(int(record.value()))
        return counts if all(max(counts[word], default=0) >= total for word, total in totals.items()) else None

    counts = retry_until("the last counts", complete_counts)
    assert counts == {word: list(range(1, total + 1)) for word, total in totals.items()}
    replaced = [int(event[0]) >= moved_ms for event in application.events("replaced-threads")]
    print(f"ok: Streams wrote each count of {len(totals)} words exactly once, {totals.total():,} in all")
    print(f"stream threads replaced on Kafka: {replaced.count(False)}, after the move: {replaced.count(True)}", flush=True)


def verify(kafka: LinkedCluster, ottla: LinkedCluster, source: list[str]) -> None:
    kafka.restart()
    # Streams deletes the records of its repartition topic, so that topic is left out.
    topics = ["--topics", "history|words|counts|.*-changelog"]
    ottla.mirror("verify", *source, *topics, exit_code=2)
    rows = ottla.mirror_rows("verify", *source, *topics)
    assert len(rows) == 4 * PARTITIONS, rows
    for row in rows:
        assert row["result"] == ("equal" if row["topic"] == "history" else "partial") and row["verified_records"], row
    print("ok: Ottla has all of Kafka's batches, and the records that were written after the move", flush=True)

    for replica in ottla.root.glob("ottla/*/history-1"):
        batch = next(batch for batch in stored_batches(replica) if HISTORY_RECORDS // 6 in batch.offsets)
        batch.alter()
    print(f"control: changed one bit of history-1 at offset {batch.offsets[-1]}, with a valid checksum", flush=True)
    ottla.mirror("verify", *source, "--topics", "history", exit_code=1)
    rows = ottla.mirror_rows("verify", *source, "--topics", "history")
    assert [row["result"] for row in rows] == ["equal", "different", "equal"], rows
    assert rows[1]["first_difference"] in batch.offsets, rows
    print("ok: verify found the altered batch", flush=True)


def move(kafka: LinkedCluster, ottla: LinkedCluster, processes: ExitStack) -> None:
    source = start_kafka(kafka)
    start_ottla(ottla, kafka)
    application = Application(kafka, kafka.root / "application")
    processes.callback(application.process.kill)
    application.wait_for_more(5 * RECORDS_PER_SECOND)

    copy_through_failures(kafka, ottla, application, source)
    moved_ms = cut_over(kafka, ottla, application)
    check_producer(ottla, application, moved_ms)
    check_group(application, moved_ms)
    check_counts(ottla, application, moved_ms)
    application.process.kill()
    ottla.mirror("delete", "old")
    verify(kafka, ottla, source)


def test_an_application_moves_through_broker_failures() -> None:
    with LinkedCluster("kafka", java.broker_jars("4.4.0")) as kafka, LinkedCluster("ottla") as ottla, ExitStack() as processes:
        move(kafka, ottla, processes)
