"""Cuts the power while acknowledged records of 1,000 partitions are only in the brokers' journals. See journal.sh."""

import argparse
import fcntl
import itertools
import os
import shutil
import signal
import struct
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

import power_loss
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from disks import Disks, run
from kafka import KafkaAdminClient, TopicPartitionReplica
from nodes import BROKERS, CONTROLLERS, Nodes
from support.waiting import wait_for

TIMEOUT = 180.0
# A scenario is repeated if a checkpoint happened to discard its entries before the power loss.
ATTEMPTS = 3
LOG_DIRS = [(broker, f"disk-{disk}") for broker in BROKERS for disk in (1, 2)]
LOOP_SET_STATUS64, LOOP_GET_STATUS64, LOOP_SIZE_LIMIT_AT = 0x4C04, 0x4C05, 32
# The topics with one replica show every loss. The others have their replicas on the given brokers.
power_loss.PARTITIONS.update({"thousand": 1000, "recreated": 12, "truncated": 1, "moved": 1, "failing": 1})
power_loss.PARTITIONS["checkpointed"] = 3
power_loss.PATIENCE = TIMEOUT
ASSIGNMENTS = {"truncated": [[1, 2]], "moved": [[1]], "failing": [[3]]}


class TwoDiskNodes(Nodes):
    def __init__(self, data, journal_dir):
        super().__init__(data, debug=False)
        self._debug = ["--disks", "2"]
        if journal_dir:
            # All six journals must fit on it.
            self._debug += ["--set", f"ottla.journal.dir={journal_dir}", "--set", f"ottla.journal.bytes={16 << 20}"]


class Cluster:
    """Three controllers and three brokers. Each controller and each log directory has its own file system."""

    def __init__(self, folder, file_system, has_journal_volume):
        self.data = folder / "data"
        self.mounts = folder / "mounts"
        # The brokers share one further file system for their journals.
        self.journal_dir = self.mounts / "journals" if has_journal_volume else None
        self.nodes = TwoDiskNodes(self.data, self.journal_dir)
        links = {name: self.data / name for name in CONTROLLERS}
        links |= {f"{broker}-{disk}": self.data / broker / disk for broker, disk in LOG_DIRS}
        for name, link in links.items():
            link.parent.mkdir(parents=True, exist_ok=True)
            link.symlink_to(self.mounts / name)
        self.disks = Disks(folder, self.mounts, [*links, "journals"], file_system)
        self.admin = None
        # The acknowledged values of each topic, by partition and offset.
        self.expected = {}
        self.serial = itertools.count()

    def start(self):
        self.nodes.start()
        self.admin = AdminClient({"bootstrap.servers": self.nodes.bootstrap, "log_level": 2})

    def create(self, topic):
        count = power_loss.PARTITIONS[topic]
        replicas = {"replica_assignment": ASSIGNMENTS[topic]} if topic in ASSIGNMENTS else {"replication_factor": 1}
        config = {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"}
        if topic == "checkpointed":
            # Smaller segments get their checkpoints sooner.
            config["segment.bytes"] = str(8 << 20)
        new = NewTopic(topic, count, config=config, **replicas)
        self.admin.create_topics([new], operation_timeout=TIMEOUT, request_timeout=TIMEOUT)[topic].result()
        self.expected[topic] = {}

    def delete(self, topic):
        self.admin.delete_topics([topic], operation_timeout=TIMEOUT, request_timeout=TIMEOUT)[topic].result()
        wait_for(f"the deletion of {topic}", lambda: not list(self.mounts.glob(f"*/{topic}-0")))

    def produce(self, topic, marker, rounds=5, acks="all", timeout=TIMEOUT):
        """Writes one record to each partition per round, and waits for each round. Returns the acknowledged ones."""
        settings = {"acks": acks, "message.timeout.ms": int(timeout * 1000), "log_level": 2}
        producer = Producer({"bootstrap.servers": self.nodes.bootstrap, **settings})
        acknowledged = {}

        def on_delivery(error, message):
            if error is None:
                acknowledged[message.partition(), message.offset()] = message.value()

        for _ in range(rounds):
            for partition in range(power_loss.PARTITIONS[topic]):
                value = f"{marker} {next(self.serial)}".encode()
                producer.produce(topic, value, partition=partition, on_delivery=on_delivery)
            producer.flush()
        return acknowledged

    def write(self, topic, marker, rounds=5):
        """Like `produce`, for records that must survive."""
        acknowledged = self.produce(topic, marker, rounds)
        if len(acknowledged) != rounds * power_loss.PARTITIONS[topic]:
            raise RuntimeError(f"{topic}: only {len(acknowledged)} records were acknowledged")
        self.expected[topic].update(acknowledged)

    def leader_and_isr(self, topic, broker):
        address = self.nodes.bootstrap.split(",")[broker - 1]
        try:
            found = AdminClient({"bootstrap.servers": address, "log_level": 0}).list_topics(topic, timeout=1)
        except KafkaException:
            return None, []
        partition = found.topics[topic].partitions.get(0)
        return (partition.leader, sorted(partition.isrs)) if partition else (None, [])

    def send_signal(self, broker, number):
        os.kill(int((self.data / f"pids/broker-{broker}.pid").read_text()), number)

    def log_dir_of(self, broker, topic):
        [partition] = (self.data / f"broker-{broker}").glob(f"disk-*/{topic}-0")
        return partition.parent

    def cut_power(self, writer):
        """Replaces the disks with what a power loss would leave of them now, and mounts them."""
        self.nodes.freeze()
        self.disks.copy()
        writer.stop()
        self.expected["thousand"].update(writer.acknowledged)
        self.nodes.kill()
        self.disks.replace_by_copies()
        self.disks.mount()

    def journals(self):
        return sorted((self.journal_dir or self.mounts).glob("*/*.journal"))

    def give_up_journals(self):
        """Checks that no broker starts or changes a file without its journals, and then gives them up."""
        log_dirs = [self.data / broker / disk for broker, disk in LOG_DIRS]

        def contents():
            return {file: file.read_bytes() for log_dir in log_dirs for file in log_dir.rglob("*") if file.is_file()}

        before = contents()
        for broker in BROKERS:
            command = [os.environ["OTTLA_BIN"], "server", "--config", self.data / f"config/{broker}.properties"]
            done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
            if done.returncode == 0 or "give-up-journal" not in done.stderr:
                raise RuntimeError(f"{broker} does not wait for its journals: {done.stderr}")
        if contents() != before:
            raise RuntimeError("a log directory was changed without its journal")
        run(os.environ["OTTLA_BIN"], "give-up-journal", "--yes", *log_dirs)

    def dump_journals(self):
        command = [os.environ["OTTLA_BIN"], "dump-log", "--print-data-log", *self.journals()]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout

    def count_wrong_records(self):
        """Returns the number of acknowledged records that are missing, and of removed records that are back."""
        lost = resurrected = 0
        for topic, expected in self.expected.items():
            found = power_loss.read_back(self.nodes.bootstrap, topic)
            lost += sum(found.get(place) != value for place, value in expected.items())
            resurrected += sum(value.startswith(b"removed") for value in found.values())
        # Consumers see only the leader, so the follower's files are checked too.
        wait_for("both replicas to be in sync", lambda: self.leader_and_isr("truncated", 2)[1] == [1, 2])
        for segment in self.mounts.glob("*/truncated-0/*.log"):
            resurrected += segment.read_bytes().count(b"removed")
        return lost, resurrected

    def damage_reports(self):
        lines = (line for log in self.data.glob("logs/*.log") for line in log.read_text(errors="replace").splitlines())
        return [line for line in lines if "is damaged" in line]


# Each scenario returns a text that the journals must contain at the power loss.


def only_writes(_cluster, stamp):
    return f"thousand {stamp}"


def truncation(cluster, stamp):
    """The leader journals records that its follower lacks, loses the leadership, and overwrites them."""
    wait_for("both replicas to be in sync", lambda: cluster.leader_and_isr("truncated", 2)[1] == [1, 2])
    leader = cluster.leader_and_isr("truncated", 2)[0]
    follower = 3 - leader
    cluster.write("truncated", "shared")
    cluster.send_signal(follower, signal.SIGKILL)
    cluster.produce("truncated", f"removed {stamp} {'x' * 200}", rounds=20, acks="1")
    cluster.send_signal(leader, signal.SIGSTOP)
    # The script starts the follower, and returns when the leader responds again.
    restart = threading.Thread(target=cluster.nodes.start)
    restart.start()
    try:
        wait_for("the follower to lead", lambda: cluster.leader_and_isr("truncated", follower)[0] == follower)
    finally:
        cluster.send_signal(leader, signal.SIGCONT)
    wait_for("both replicas to be in sync", lambda: cluster.leader_and_isr("truncated", follower)[1] == [1, 2])
    cluster.write("truncated", "replacement")
    restart.join()
    return f"removed {stamp}"


def segment_checkpoint(cluster, stamp):
    """Recovery resumes from checkpoints inside the active segments, and the journal has the records after them."""
    cluster.write("checkpointed", "x" * 10_000, rounds=100)
    count = power_loss.PARTITIONS["checkpointed"]
    wait_for("a checkpoint of each", lambda: len(list(cluster.mounts.glob("*/checkpointed-*/*.summary"))) == count)
    cluster.write("checkpointed", f"after the checkpoint {stamp}")
    return f"after the checkpoint {stamp}"


def recreation(cluster, stamp):
    cluster.produce("recreated", f"removed {stamp} {'x' * 200}")
    cluster.delete("recreated")
    cluster.create("recreated")
    cluster.write("recreated", "new")
    return f"removed {stamp}"


def move(cluster, stamp):
    """A replica moves to the other disk and back, so that the first disk has entries of its earlier copy."""
    admin = KafkaAdminClient(bootstrap_servers=cluster.nodes.bootstrap.split(","))
    cluster.write("moved", f"before the move {stamp}")
    for _ in range(2):
        source = cluster.log_dir_of(1, "moved")
        target = source.with_name("disk-2" if source.name == "disk-1" else "disk-1")
        admin.alter_replica_log_dirs({TopicPartitionReplica("moved", 0, 1): str(target)})
        wait_for("the replica to move", (target / "moved-0").exists)
        cluster.write("moved", "after a move")
    admin.close()
    return f"before the move {stamp}"


def fail_disk(mount):
    """The disk fails every request from now on, while the page cache keeps accepting writes."""
    with open(run("findmnt", "--noheadings", "--output", "SOURCE", mount.resolve()), "rb") as device:
        status = bytearray(232)
        fcntl.ioctl(device, LOOP_GET_STATUS64, status)
        struct.pack_into("Q", status, LOOP_SIZE_LIMIT_AT, 4096)
        fcntl.ioctl(device, LOOP_SET_STATUS64, status)


def failed_journal_volume(cluster, stamp):
    """The brokers keep serving, and their next start replays nothing."""
    # The pattern also searches the journal's volume, which cannot be listed once it has failed.
    locations = list(cluster.mounts.glob("*/*.journal-location"))
    if not locations:
        raise RuntimeError("no log directory has its journal on the separate volume")
    fail_disk(cluster.journal_dir)
    cluster.write("thousand", "after the failure", rounds=2)
    wait_for("every journal to be obsolete", lambda: all("state=obsolete" in file.read_text() for file in locations))
    return f"thousand {stamp}"


def failed_sync(cluster, stamp):
    cluster.write("failing", f"before the failure {stamp}")
    fail_disk(cluster.log_dir_of(3, "failing"))
    # This record is too large for the journal, so its segment is synced.
    if cluster.produce("failing", "x" * 200_000, rounds=1, timeout=2):
        raise RuntimeError("a record was acknowledged on a disk that has failed")
    log = cluster.data / "logs/broker-3.log"
    wait_for("the directory to go offline", lambda: "log directory is offline" in log.read_text())
    return f"before the failure {stamp}"


def run_scenario(cluster, scenario, name, is_control=False):
    """Returns the numbers of lost and of resurrected records."""
    for attempt in range(ATTEMPTS):
        stamp = f"{name}-{attempt}"
        # A log's first flushes after a restart are direct.
        cluster.write("thousand", "warm-up", rounds=3)
        writer = power_loss.Writer(cluster.nodes.bootstrap, "thousand", stamp)
        wait_for("a write to every partition", lambda acknowledged=writer.acknowledged: len(acknowledged) > 2000)
        cluster.nodes.wait_for_deferred_writes(TIMEOUT)
        marker = scenario(cluster, stamp)
        cluster.cut_power(writer)
        dump = cluster.dump_journals()
        if is_control:
            for journal in cluster.journals():
                journal.unlink()
            if cluster.journal_dir:
                cluster.give_up_journals()
        cluster.start()
        lost, resurrected = cluster.count_wrong_records()
        print(
            f"{stamp}: {dump.count('entry log: ')} journal entries, {dump.count(marker)} records of the scenario among "
            f"them; {sum(map(len, cluster.expected.values()))} acknowledged, {lost} lost, {resurrected} resurrected",
            flush=True,
        )
        if marker in dump or lost or resurrected:
            return lost, resurrected
    raise RuntimeError(f"{name}: the journals never had the scenario's entries at the power loss")


def passes_on(file_system, volume, is_short, folder):
    cluster = Cluster(folder, file_system, has_journal_volume=volume == "separate")
    scenarios = [only_writes, segment_checkpoint, recreation, move, truncation, failed_sync]
    if cluster.journal_dir:
        scenarios.append(failed_journal_volume)
    try:
        cluster.disks.mount()
        cluster.start()
        for topic in ["thousand", "checkpointed", "recreated", *ASSIGNMENTS]:
            cluster.create(topic)
        for scenario in scenarios[:1] if is_short else scenarios:
            wrong = run_scenario(cluster, scenario, f"{file_system}-{volume}-{scenario.__name__}")
            if any(wrong) or cluster.damage_reports():
                print("\n".join(cluster.damage_reports() + cluster.nodes.warnings()), file=sys.stderr)
                return False
        lost, _ = run_scenario(cluster, only_writes, f"{file_system}-{volume}-control", is_control=True)
        if not lost:
            print(f"{file_system}: nothing was lost without the journals, so this run proves nothing about them")
        return lost > 0
    except BaseException:
        print("\n".join(cluster.nodes.warnings()), file=sys.stderr)
        raise
    finally:
        cluster.nodes.kill()
        cluster.disks.close()


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--fs", action="append", choices=["ext4", "xfs"])
    parser.add_argument("--volume", action="append", choices=["same", "separate"])
    parser.add_argument("--short", action="store_true")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    volumes = arguments.volume or ["same", "separate"]
    for file_system, volume in itertools.product(arguments.fs or ["ext4", "xfs"], volumes):
        folder = Path(tempfile.mkdtemp(prefix="ottla-journal-"))
        try:
            if not passes_on(file_system, volume, arguments.short, folder):
                sys.exit("journal: failed")
        finally:
            if str(folder) not in Path("/proc/self/mounts").read_text():
                shutil.rmtree(folder)
    print("journal: no acknowledged record was lost, and the control lost some")


if __name__ == "__main__":
    main()
