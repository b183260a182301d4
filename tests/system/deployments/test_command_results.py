"""Commands report lost output, incomplete results, changes that match nothing, and settings that cannot work."""

import json
import os
import shlex
import subprocess
from collections.abc import Iterator
from typing import IO

import pytest
from confluent_kafka import Producer

from support.cluster import Cluster
from support.waiting import TIMEOUT, wait_for

DEAD_LETTER_TOPIC = "configs alter --group workers --set errors.deadletterqueue.topic.name="


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=1, settings={"offsets.topic.replication.factor": 1}) as started:
        started.create("orders", [1])
        started.produce("orders", [(b"key", b"value")])
        started.ottla("groups", "reset-offsets", "billing", "--topic=orders", "--to-earliest", "--execute")
        (started.root / "order.avsc").write_text('"string"')
        started.ottla("schemas", "register", "names", started.root / "order.avsc")
        yield started


def run(cluster: Cluster, line: str, stdout: int | IO[str] = subprocess.PIPE) -> subprocess.CompletedProcess[str]:
    """Runs `ottla`, or the tool of Kafka that is the first word."""
    words = shlex.split(line)
    words = [*words, "--bootstrap-server", cluster.bootstrap] if line.startswith("kafka-") else ["ottla", *words]
    environment = os.environ | {"OTTLA_BOOTSTRAP_SERVER": cluster.bootstrap}
    return subprocess.run(
        words, executable=cluster.binary, env=environment, stdout=stdout, stderr=subprocess.PIPE, text=True, timeout=TIMEOUT, check=False
    )


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
@pytest.mark.parametrize(
    ("line", "status_after_closed_pipe"),
    [
        ("--help", 0),
        ("--version", 0),
        ("random-cluster-id", 0),
        ("completions bash", 1),
        ("topics list", 0),
        ("topics describe orders --output json", 0),
        ("configs alter --topic orders --set retention.ms=7d", 0),
        ("groups lag billing", 0),
        ("schemas get names", 0),
        ("apply --export", 1),
        ("consume orders --from-beginning --exit", 0),
        ("consume orders --from-beginning --count 1 --output json", 0),
        ("kafka-topics --describe", 0),
        ("kafka-topics --help", 0),
    ],
)
def test_lost_output_fails_and_a_closed_pipe_keeps_its_status(cluster: Cluster, line: str, status_after_closed_pipe: int) -> None:
    with open("/dev/full", "w") as full:
        done = run(cluster, line, full)
    assert done.returncode == 1, done
    assert done.stderr.count("cannot write to standard output: No space left on device") == 1, done
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "w") as closed:
        assert run(cluster, line, closed).returncode == status_after_closed_pipe


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
def test_the_doctor_does_not_pass_if_its_report_is_lost(cluster: Cluster) -> None:
    with open("/dev/full", "w") as full:
        done = run(cluster, "doctor", full)
    assert done.returncode != 0 and "cannot write to standard output" in done.stderr, done


@pytest.mark.parametrize(
    ("line", "stdout", "stderr"),
    [
        ("configs alter --topic orders --delete retension.ms", "altered", "did you mean retention.ms?"),
        ("configs alter --topic orders --delete flush.ms --dry-run", "would be accepted", "flush.ms was not set"),
        ("configs alter --group billing --delete share.isolation.level", "altered", "was not set"),
        ("configs alter --broker 1 --delete log.retention.ms", "altered", "was not set"),
        ("configs alter --cluster --delete log.retention.ms", "altered", "was not set"),
        ("kafka-configs --alter --topic orders --delete-config flush.ms", "Completed updating", "flush.ms was not set"),
        ("quotas remove --user nobody", "removed", "had no quota to remove"),
        ("kafka-configs --alter --user nobody --delete-config producer_byte_rate", "Completed updating", "no quota producer_byte_rate"),
        ("kafka-topics --delete --topic missing --if-exists", "", "no topic matches"),
        ("topics delete-records orders --older-than 7d --yes", "orders", "nothing is deleted"),
        ("brokers resume 9", "no longer drained", "no registered broker 9 was drained"),
        ("brokers prune --above 5", "", "no broker with an id above 5"),
        ("partitions unpin __consumer_offsets", "unpinned", "none of these partitions was pinned"),
        ("partitions status missing", "TOPIC", "missing: UNKNOWN_TOPIC_OR_PARTITION"),
        ("transactions find-hanging --topic missing", "TOPIC", "missing: UNKNOWN_TOPIC_OR_PARTITION"),
        ("leaders elect", "TOPIC", "no partition needed an election"),
        ("features upgrade", "finalized", "already at these levels"),
        ("schemas compatibility names --reset", "BACKWARD", "names had no such setting"),
        ("schemas mode names --reset", "READWRITE", "names had no such setting"),
    ],
)
def test_what_matches_nothing_says_so_and_succeeds(cluster: Cluster, line: str, stdout: str, stderr: str) -> None:
    done = run(cluster, line)
    assert done.returncode == 0 and stdout in done.stdout and stderr in done.stderr, done


@pytest.mark.parametrize(
    ("ages", "new_start"),
    [("none none", None), ("none new", None), ("old none", None), ("old none new", None), ("old none old new", 3), ("old new none", 1)],
)
def test_a_record_without_a_timestamp_is_not_taken_for_old(cluster: Cluster, ages: str, new_start: int | None) -> None:
    topic = ages.replace(" ", "-")
    cluster.create(topic, [1], {"retention.ms": -1})
    for age in ages.split():
        cluster.produce(topic, [(None, b"value")], timestamp={"none": -1, "old": 1_000_000, "new": None}[age])
    done = run(cluster, f"topics delete-records {topic} --older-than 7d --yes")
    assert (done.returncode, "has no timestamp" in done.stderr) == ((0, False) if new_start else (1, True)), done
    assert cluster.list_offset(topic, -2) == (new_start or 0)


@pytest.mark.parametrize(
    "lines",
    [
        ["configs alter --topic orders --set redpanda.iceberg.delete=false", "configs alter --topic orders --delete redpanda.iceberg.delete"],
        ["configs alter --broker 1 --set log.retention.ms=7d", "configs alter --broker 1 --delete log.retention.ms"],
        ["quotas set --user alice producer_byte_rate=1MiB", "quotas remove --user alice"],
        ["quotas set --user-defaults producer_byte_rate=1GiB", "quotas remove --user-defaults producer_byte_rate"],
        ["topics create pinned", "partitions reassign --topic pinned --partition 0 --to 1", "partitions unpin pinned"],
        ["topics create dlq.good --config errors.deadletterqueue.group.enable=true", f"{DEAD_LETTER_TOPIC}dlq.good"],
        [
            "configs alter --cluster --set compression.type=zstd",
            "topics create inheriting --config compression.zstd.level=9",
            "configs alter --cluster --delete compression.type",
        ],
    ],
)
def test_a_change_that_works_gets_no_warning(cluster: Cluster, lines: list[str]) -> None:
    for line in lines:
        done = run(cluster, line)
        assert (done.returncode, done.stderr) == (0, ""), done


def test_a_setting_that_cannot_work_gets_a_warning(cluster: Cluster) -> None:
    for line, warning in [
        ("topics create a --config min.insync.replicas=2", "min.insync.replicas=2 counts as 1"),
        ("topics set-replication-factor a 1", "min.insync.replicas=2 counts as 1"),
        ("configs alter --topic a --set min.insync.replicas=3", "min.insync.replicas=3 counts as 1"),
        ("topics create dlq.closed --config local.retention.ms=1h", "it needs remote.storage.enable=true"),
        ("kafka-topics --create --topic b --config delete.retention.ms=5", "it needs cleanup.policy=compact"),
        ("kafka-configs --alter --topic b --add-config compression.gzip.level=5", "it needs compression.type=gzip"),
        ("configs alter --topic b --set ottla.leader.racks=nowhere", "no broker has such a broker.rack"),
        ("configs alter --topic b --set errors.deadletterqueue.group.enable=true", 'must start with "dlq."'),
        ("configs alter --cluster --set num.network.threads=8", "has no effect in Ottla"),
        (f"{DEAD_LETTER_TOPIC}failed", 'must start with "dlq."'),
        (f"{DEAD_LETTER_TOPIC}dlq.missing", "dlq.missing does not exist"),
        (f"{DEAD_LETTER_TOPIC}dlq.closed --dry-run", "dlq.closed accepts no dead letters"),
    ]:
        done = run(cluster, line)
        assert done.returncode == 0 and warning in done.stderr and "unless" not in done.stderr, done


def test_the_broker_warns_of_lost_records_and_of_names_that_match_nobody(cluster: Cluster) -> None:
    cluster.create("shortened", [1])
    (cluster.root / "password").write_text("a long password")
    for line, warning in [
        ("configs alter --topic shortened --set retention.ms=30", "deletes the records that are older than 30 milliseconds"),
        ("configs alter --cluster --set log.retention.bytes=1GiB --dry-run", "each partition that exceeds 1GiB"),
        ("quotas set --user User:pay producer_byte_rate=1MiB", 'as in "pay"'),
        (f"users set-password User:bob --password-file {cluster.root / 'password'}", "did you mean bob?"),
    ]:
        done = run(cluster, line)
        assert done.returncode == 0 and warning in done.stderr, done


def test_the_only_broker_may_not_restart(cluster: Cluster) -> None:
    done = run(cluster, "brokers check-restart 1")
    assert done.returncode == 1 and "would be offline" in done.stderr and "orders" in done.stdout, done


def test_an_abort_with_a_start_time_spares_a_later_transaction(cluster: Cluster) -> None:
    cluster.create("spared", [1])
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "spared"})
    producer.init_transactions(TIMEOUT)

    def begin() -> int:
        producer.begin_transaction()
        producer.produce("spared", b"value")
        producer.flush(TIMEOUT)
        return json.loads(cluster.ottla("transactions", "describe", "spared", "--output=json").stdout)[0]["started_ms"]

    first = begin()
    producer.commit_transaction(TIMEOUT)
    second = begin()
    done = run(cluster, f"transactions abort --transactional-id spared --started-ms {first}")
    assert done.returncode == 1 and "nothing was aborted" in done.stderr, done
    assert run(cluster, f"transactions abort --transactional-id spared --started-ms {second}").returncode == 0


def test_the_broker_logs_a_setting_that_cannot_work(cluster: Cluster) -> None:
    def logged(name: str) -> list[str]:
        return [line for line in cluster.log(1).splitlines() if "but cannot work" in line and f'"{name}"' in line]

    cluster.create("dlq.quiet", [1], {"errors.deadletterqueue.group.enable": "true", "retention.ms": 5})
    cluster.ottla("configs", "alter", "--group", "quiet", "--set", "errors.deadletterqueue.topic.name=dlq.quiet")
    cluster.ottla("configs", "alter", "--group", "quiet", "--set", "errors.deadletterqueue.topic.name=failed", "--dry-run")
    cluster.create("from-api", [1], {"local.retention.ms": 5, "min.insync.replicas": 2, "ottla.leader.racks": "nowhere"})
    wait_for("three warnings", lambda: len(logged("from-api")) == 3)
    for topic, warning in [("failed", "must start with"), ("dlq.absent", "does not exist")]:
        cluster.ottla("configs", "alter", "--group", "logged", "--set", f"errors.deadletterqueue.topic.name={topic}")
        wait_for(warning, lambda warning=warning: any(warning in line for line in logged("logged")))
    assert logged("dlq.quiet") == logged("quiet") == []


def test_each_row_that_is_taken_for_a_header_is_named(cluster: Cluster) -> None:
    cluster.create("joined", [1])
    errors = cluster.ottla("produce", "joined", "--input", "csv", text="a,b\n1,2\na,b\n3,4\nb,a\n6,5\n").stderr
    assert "line 3 repeats the header" in errors and "line 5 repeats the header" in errors and "are b, a" in errors, errors


def test_a_reset_of_a_group_without_offsets_says_so(cluster: Cluster) -> None:
    cluster.ottla("consume", "orders", "--group=idle", "--from-beginning", "--count=1")
    cluster.ottla("groups", "delete-offsets", "idle", "--topic=orders")
    done = run(cluster, "groups reset-offsets idle --to-earliest --execute")
    assert done.returncode == 1 and "group idle has no offset to reset" in done.stderr, done


def test_a_failed_export_leaves_no_temporary_file(cluster: Cluster) -> None:
    folder = cluster.root / "exported"
    (folder / "cluster.yaml").mkdir(parents=True)
    done = run(cluster, f"apply --export {folder / 'cluster.yaml'} --yes")
    assert done.returncode == 1 and "cannot write" in done.stderr, done
    assert os.listdir(folder) == ["cluster.yaml"]


def test_a_policy_counts_one_partition_in_the_singular(cluster: Cluster) -> None:
    cluster.ottla("apply", "-f", "-", text='policies: [{prefix: closed., config: {partitions.max: 0}}]')
    assert "would have 1 partition, so" in run(cluster, "topics create closed.a --partitions 1").stderr


def test_an_applied_file_warns_only_of_what_it_lacks_and_then_matches(cluster: Cluster) -> None:
    text = """
topics:
  - name: dlq.applied
    config: {errors.deadletterqueue.group.enable: "TRUE", redpanda.iceberg.delete: false, local.retention.ms: 1h}
  - name: spelled
    config: {retention.ms: "+060000", cleanup.policy: "delete, delete", retention.bytes: -5, ottla.pinned.defaults: "flush.ms=5"}
groups:
  - {name: applied, config: {errors.deadletterqueue.topic.name: dlq.applied}}
"""
    (warning,) = cluster.ottla("apply", "-f", "-", text=text).stderr.splitlines()
    assert "topic dlq.applied: local.retention.ms=3600000 has no effect" in warning
    for spelling in (text, text.replace('"+060000"', "1m")):
        assert "the cluster matches the files" in cluster.ottla("apply", "-f", "-", "--check", text=spelling).stdout


def test_a_listing_names_the_partitions_that_it_could_not_ask() -> None:
    with Cluster(brokers=2, settings={"offsets.topic.replication.factor": 2}) as cluster:
        cluster.create("lost", [2])
        cluster.create("kept", [1])
        cluster.ottla("groups", "reset-offsets", "billing", "--topic=lost", "--topic=kept", "--to-earliest", "--execute")
        cluster.wait_for_state("__consumer_offsets", isr=[1, 2])
        cluster.stop(2)
        wait_for("the partition to be offline", lambda: cluster.state("lost").leader == -1)
        for line in ("topics list --sizes", "transactions find-hanging", "groups lag billing"):
            done = run(cluster, line)
            assert done.returncode == 1 and "lost-0" in done.stderr and "kept-0" not in done.stderr, done
        for line in ("topics list", "transactions find-hanging --topic kept"):
            assert run(cluster, line).returncode == 0


def test_a_listing_names_the_offline_partitions_of_the_coordinators() -> None:
    settings = {"offsets.topic.replication.factor": 1, "transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1}
    with Cluster(brokers=2, settings=settings) as cluster:
        cluster.create("orders", [1])
        cluster.ottla("groups", "reset-offsets", "billing", "--topic=orders", "--to-earliest", "--execute")
        Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "payments"}).init_transactions(TIMEOUT)
        topics = ("__consumer_offsets", "__transaction_state")
        for topic in topics:
            cluster.ottla("partitions", "reassign", "--topic", topic, "--partition", 0, "--to", 2)
            cluster.wait_for_state(topic, isr=[2])
        cluster.stop(2)
        wait_for("the partitions to be offline", lambda: all(cluster.state(topic).leader == -1 for topic in topics))
        for line, expected in [
            ("groups list", "__consumer_offsets-0"),
            ("groups lag", "__consumer_offsets-0"),
            ("transactions list", "__transaction_state-0"),
            ("kafka-configs --describe --entity-type groups", "the list is not complete"),
        ]:
            done = run(cluster, line)
            assert done.returncode == 1 and expected in done.stderr, done


def test_a_recovery_fails_if_it_leaves_a_partition_without_a_leader() -> None:
    with Cluster(brokers=3) as cluster:
        cluster.create("gone", [2])
        cluster.create("stopped", [3])
        cluster.stop(2, 3)
        wait_for("the partitions to be offline", lambda: cluster.state("gone").leader == cluster.state("stopped").leader == -1)
        wait_for("broker 2 to be unregistered", lambda: run(cluster, "brokers unregister 2").returncode == 0)
        done = run(cluster, "partitions recover --all --yes")
        assert "recovered" in done.stdout and done.returncode == 1 and "still no leader for stopped-0" in done.stderr, done
