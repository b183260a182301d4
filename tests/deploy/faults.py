"""Faults of a running cluster, each with the alerts that it has to fire."""

import json
import os
import resource
import shutil
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from kafka.protocol.producer import ProduceRequest
from kafka.record.default_records import DefaultRecordBatchBuilder

import prometheus
from bugs import with_panic_in
from loopback_cluster import BROKERS, CONTROLLERS, Cluster, client_port, internal_port
from polling import page, until

Fault = Callable[[Cluster], None]
FAULTS: dict[str, tuple[Fault, set[str]]] = {}
_NO_PRODUCER = -1


def fires(*alerts: str) -> Callable[[Fault], Fault]:
    def register(fault: Fault) -> Fault:
        FAULTS[fault.__name__] = (fault, set(alerts))
        return fault

    return register


def _produce_request(topic: str, producer_id: int = _NO_PRODUCER, value: bytes = b"v", acks: int = -1) -> bytes:
    """A record for partition 0; with a producer id, in a transaction that no coordinator knows of."""
    transactional = producer_id != _NO_PRODUCER
    epoch = sequence = 0 if transactional else -1
    batch = DefaultRecordBatchBuilder(2, 0, transactional, producer_id, epoch, sequence, 1000)
    batch.append(0, timestamp=int(time.time() * 1000), key=b"k", value=value, headers=[])
    kind = ProduceRequest.TopicProduceData
    data = kind(name=topic, partition_data=[kind.PartitionProduceData(index=0, records=bytes(batch.build()))])
    name = "forgotten" if transactional else None
    request = ProduceRequest(version=9, transactional_id=name, acks=acks, timeout_ms=60_000, topic_data=[data])
    request.with_header(correlation_id=1, client_id="faults")
    return bytes(request.encode(header=True, framed=True))


def _send(broker: int, requests: bytes) -> None:
    """Returns when the first is answered."""
    with socket.create_connection(("127.0.0.1", client_port(broker))) as connection:
        connection.sendall(requests)
        connection.recv(4096)


def _keep_sending(broker: int, requests: bytes) -> None:
    def send() -> None:
        while True:
            with suppress(OSError):
                _send(broker, requests)
            time.sleep(0.1)

    threading.Thread(target=send, daemon=True).start()


def _inject(cluster: Cluster, node: int, calls: str, effect: str, file: Path) -> None:
    """Has strace delay or fail the node's system calls on one file."""
    options = ["-f", "-qq", "-o", os.devnull, "-P", str(file), f"--trace={calls}", f"--inject={calls}:{effect}"]
    subprocess.Popen(["strace", *options, "-p", str(cluster.processes[node].pid)])


def _active_controller() -> int | None:
    active = [labels["instance"] for labels in prometheus.query("ottla_controller_active_count == 1")]
    return next((node for node in CONTROLLERS if active == [f"127.0.0.1:{internal_port(node)}"]), None)


def _elections_won(node: int) -> int:
    metrics = page("127.0.0.1", internal_port(node), "/metrics").splitlines()
    return next(int(line.split()[1]) for line in metrics if line.startswith("ottla_controller_elections_total "))


@fires("BrokerNotReady", "BrokersFenced", "PartitionsUnderReplicated", "PartitionsAtMinIsr", "LeadersImbalanced")
def broker_killed(cluster: Cluster) -> None:
    cluster.kill(3)


@fires("PartitionsBelowMinIsr", "PartitionsWithoutLeader", "RequestsFail")
def two_brokers_killed(cluster: Cluster) -> None:
    cluster.ottla("topics create single --partitions 3 --replication-factor 1")
    cluster.kill(2)
    cluster.kill(3)
    _keep_sending(1, _produce_request("orders"))


@fires("ClusterTimeUnknown")
def one_broker_returns_after_an_outage(cluster: Cluster) -> None:
    for node in BROKERS + CONTROLLERS:
        cluster.kill(node)
    for node in (*CONTROLLERS, 1):
        cluster.start(node)


@fires("NoActiveController", "ControllerDown")
def two_controllers_killed(cluster: Cluster) -> None:
    cluster.kill(101)
    cluster.kill(102)


@fires("ControllersReplaceEachOther")
def controllers_paused(cluster: Cluster) -> None:
    def winner(won_before: dict[int, int]) -> int | None:
        return next((node for node, won in won_before.items() if _elections_won(node) > won), None)

    until("one controller is active", _active_controller)
    active = _active_controller()
    for _ in range(3):
        assert active
        # A resumed controller reports that it is active until its gauges are updated, so only the counters show an election.
        won_before = {node: _elections_won(node) for node in CONTROLLERS if node != active}
        cluster.processes[active].send_signal(signal.SIGSTOP)
        until("another controller wins an election", partial(winner, won_before))
        cluster.processes[active].send_signal(signal.SIGCONT)
        active = winner(won_before)


@fires("MetadataBehind", "BrokerNotReady")
def broker_finds_no_controller(cluster: Cluster) -> None:
    cluster.stop(3)
    # Its directories remember where the controllers are.
    shutil.rmtree(cluster.directory(3))
    cluster.start(3, "controller.quorum.voters=101@127.0.0.1:1")


@fires("MetadataContradicts")
def metadata_log_damaged(cluster: Cluster) -> None:
    damaged = Path(__file__).resolve().parents[2] / "crates/controller/tests/damaged_log"
    for node in BROKERS + CONTROLLERS:
        cluster.kill(node)
    for node in CONTROLLERS:
        log = cluster.directory(node) / "__cluster_metadata-0"
        shutil.rmtree(log)
        shutil.copytree(damaged, log)
        cluster.start(node)


@fires("UncleanLeaderElection")
def last_copy_given_up(cluster: Cluster) -> None:
    cluster.ottla("topics create pair --partitions 1 --replication-factor 2")
    leader, follower = cluster.first_partition("pair")["replicas"]
    cluster.stop(follower)
    cluster.ottla("produce pair", "only the leader has this\n")
    cluster.stop(leader)
    cluster.start(follower)
    cluster.wait_ready(follower)
    cluster.ottla("partitions recover pair --yes")


@fires("DiskSlow", "ProduceSlow")
def fsync_slow(cluster: Cluster) -> None:
    leader = cluster.first_partition("orders")["leader"]
    _inject(cluster, leader, "fdatasync", "delay_enter=700ms", cluster.first_segment(leader, "orders"))
    _keep_sending(leader, _produce_request("orders"))


@fires("DiskSaturated")
def writes_outrun_the_disk(cluster: Cluster) -> None:
    leader = cluster.first_partition("orders")["leader"]
    _inject(cluster, leader, "fdatasync", "delay_enter=400ms", cluster.first_segment(leader, "orders"))
    for _ in range(10):
        _keep_sending(leader, _produce_request("orders", value=bytes(500_000)))


@fires("FollowerSlow")
def writes_outrun_a_follower(cluster: Cluster) -> None:
    leader, follower, _ = cluster.first_partition("orders")["replicas"]
    _inject(cluster, follower, "fdatasync", "delay_enter=400ms", cluster.first_segment(follower, "orders"))
    for _ in range(10):
        _keep_sending(leader, _produce_request("orders", value=bytes(500_000), acks=1))


@fires("ControllerDiskSlow")
def controller_fsync_slow(cluster: Cluster) -> None:
    _inject(cluster, 103, "fdatasync", "delay_enter=300ms", min(cluster.directory(103).glob("*/*.log")))
    for hours in range(1, 21):
        cluster.ottla(f"configs alter --topic orders --set retention.ms={hours * 3_600_000}")


@fires("FlushFailed", "ReplicasOffline", "LogDirectoryOffline")
def fsync_fails(cluster: Cluster) -> None:
    leader = cluster.first_partition("orders")["leader"]
    _inject(cluster, leader, "fdatasync", "error=EIO", cluster.first_segment(leader, "orders"))
    _keep_sending(leader, _produce_request("orders"))


@fires("IsrShrinks")
def follower_disk_hangs(cluster: Cluster) -> None:
    leader, follower, _ = cluster.first_partition("orders")["replicas"]
    _inject(cluster, follower, "fdatasync", "delay_enter=60s", cluster.first_segment(follower, "orders"))
    _keep_sending(leader, _produce_request("orders"))


@fires("DiskTooBusy")
def writes_pile_up(cluster: Cluster) -> None:
    leader = cluster.first_partition("orders")["leader"]
    _inject(cluster, leader, "/write", "delay_enter=60s", cluster.first_segment(leader, "orders"))
    # A connection has 64 requests in flight, and a partition queues 4,096.
    for _ in range(80):
        _keep_sending(leader, _produce_request("orders") * 64)


@fires("DiskFillsUp", "DiskFull")
def disk_filled(cluster: Cluster) -> None:
    cluster.stop(3)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200m", "small", cluster.directory(3)], check=True)
    cluster.start(3)
    cluster.wait_ready(3)
    with (cluster.directory(3) / "filler").open("wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(cluster.directory(3)).free - (4 << 20))


@fires("LogNotCleaned")
def compacted_segment_damaged(cluster: Cluster) -> None:
    cluster.ottla("topics create table --partitions 1 --replication-factor 1 --config segment.ms=1")
    leader = cluster.first_partition("table")["leader"]
    segment = cluster.first_segment(leader, "table")

    def is_closed() -> bool:
        _send(leader, _produce_request("table"))
        return len(list(segment.parent.glob("*.log"))) > 3

    until("the first segment is closed", is_closed)
    with segment.open("r+b") as file:
        file.seek(-2, os.SEEK_END)
        file.write(b"?")
    cluster.ottla("configs alter --topic table --set cleanup.policy=compact")


@fires("RecordsUnreadable", "ReplicaDamaged")
def only_copy_damaged(cluster: Cluster) -> None:
    cluster.ottla("topics create single --partitions 1 --replication-factor 1")
    leader = cluster.first_partition("single")["leader"]
    for _ in range(2):
        _send(leader, _produce_request("single"))
    with cluster.first_segment(leader, "single").open("r+b") as file:
        file.seek(65)
        file.write(b"?")


@fires("ScrubberOverdue")
def scrubber_disabled(cluster: Cluster) -> None:
    cluster.ottla("configs alter --cluster --set ottla.scrub.bytes.per.second=0")


@fires("DataLiesAside")
def foreign_replica_restored(cluster: Cluster) -> None:
    cluster.stop(3)
    ghost = cluster.directory(3) / "a/ghost-0"
    shutil.copytree(cluster.first_segment(3, "orders").parent, ghost)
    (ghost / "partition.metadata").write_text("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAABw\n")
    cluster.start(3)


@fires("FileDescriptorsLow")
def file_limit_low(cluster: Cluster) -> None:
    pid = cluster.processes[3].pid
    limit = len(os.listdir(f"/proc/{pid}/fd")) * 9 // 8
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (limit, limit))


@fires("TaskPanicked")
def background_task_panics(cluster: Cluster) -> None:
    cluster.stop(3)
    cluster.start(3, program=[with_panic_in(os.environ["OTTLA_BIN"], "monitors::sample_activity::{{closure}}", cluster.work)])


@fires("CertificateExpires")
def certificate_has_three_days(cluster: Cluster) -> None:
    authority, keys = cluster.work / "ca", cluster.work / "3.pem"
    cluster.ottla(f"certificates create-authority --authority {authority}")
    cluster.ottla(f"certificates issue --authority {authority} --node 3 --host 127.0.0.1 --days 3 --out {keys}")
    cluster.stop(3)
    listeners = f"listeners=SSL://127.0.0.1:{client_port(3)},INTERNAL://127.0.0.1:{internal_port(3)}"
    cluster.start(3, listeners, "ssl.keystore.type=PEM", f"ssl.keystore.location={keys}")


@fires("ClockWrong")
def clock_ahead(cluster: Cluster) -> None:
    cluster.stop(3)
    # faketime keeps files there under its process id, which in this namespace is not unique on the machine.
    subprocess.run(["mount", "-t", "tmpfs", "own", "/dev/shm"], check=True)
    cluster.start(3, wrapper=["faketime", "-m", "--exclude-monotonic", "-f", "+95"])


@fires("TransactionHangs")
def transaction_without_coordinator(cluster: Cluster) -> None:
    cluster.ottla("configs alter --cluster --set transaction.partition.verification.enable=false")
    _keep_sending(cluster.first_partition("orders")["leader"], _produce_request("orders", producer_id=77))
    # Brokers give a coordinator five minutes beyond the longest timeout, and no setting shortens that.
    is_old = partial(prometheus.query, "ottla_partition_oldest_transaction_seconds > 300")
    until("the transaction is five minutes old", is_old, patience=400)


@fires("ConsumerBehind")
def consumer_stopped(cluster: Cluster) -> None:
    leader = cluster.first_partition("orders")["leader"]
    _send(leader, _produce_request("orders"))
    cluster.ottla("consume orders --group billing --from-beginning --exit")
    _keep_sending(leader, _produce_request("orders"))


@fires("RecordsNotProcessed")
def unread_records_deleted(cluster: Cluster) -> None:
    for _ in range(3):
        _send(cluster.first_partition("orders")["leader"], _produce_request("orders"))
    cluster.ottla("groups reset-offsets billing --topic orders --to-earliest --execute")
    cluster.ottla("topics delete-records orders --all --yes")


@fires("MirrorStalled")
def mirror_source_killed(cluster: Cluster) -> None:
    port = client_port(9)
    dev = [os.environ["OTTLA_BIN"], "dev", "--port", str(port), "--data", str(cluster.work / "source")]
    source = subprocess.Popen(dev, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    until("the source is ready", lambda: page("127.0.0.1", port, "/readyz"))
    cluster.ottla(f"mirror create old --source-servers 127.0.0.1:{port}")
    source.kill()


def _restart_brokers(cluster: Cluster, *settings: str) -> None:
    for broker in BROKERS:
        cluster.stop(broker)
        cluster.start(broker, *settings)
        cluster.wait_ready(broker)


def _tier_a_record(cluster: Cluster) -> Path:
    """Returns the object store's folder, once it has the only copy of a record in the topic `tiered`."""
    store = cluster.work / "store"
    intervals = ["remote.log.manager.task.interval.ms=250", "ottla.tier.upload.interval.ms=300"]
    _restart_brokers(cluster, f"ottla.tier.url={store}", *intervals)
    configs = "--config remote.storage.enable=true --config local.retention.ms=1"
    cluster.ottla(f"topics create tiered --partitions 1 --replication-factor 1 {configs}")
    cluster.ottla("produce tiered", "record\n")

    def is_evicted() -> bool:
        return any(row["local_start"] == 1 for row in json.loads(cluster.ottla("tier status tiered --output json")))

    until("the local copy is evicted", is_evicted)
    assert not prometheus.firing() & {"TieringStalled", "TieredObjectDamaged"}, "a healthy store fires an alert"
    return store


@fires("TieringStalled")
def object_store_read_only(cluster: Cluster) -> None:
    store = _tier_a_record(cluster)
    subprocess.run(["mount", "--bind", "--read-only", store, store], check=True)
    cluster.ottla("produce tiered", "cannot be uploaded\n")


@fires("TableHoldsCleanup")
def table_waits_for_a_schema(cluster: Cluster) -> None:
    _tier_a_record(cluster)
    cluster.ottla("topics create stuck --config ottla.iceberg.mode=value_schema_latest --config retention.ms=1")
    cluster.ottla("produce stuck", "has no schema\n")


@fires("TieredObjectDamaged")
def tiered_object_removed(cluster: Cluster) -> None:
    for segment in _tier_a_record(cluster).rglob("*.segment"):
        segment.unlink()
    bootstrap = f"127.0.0.1:{client_port(1)}"
    consume = [os.environ["OTTLA_BIN"], "consume", "tiered", "--from-beginning", "--bootstrap-server", bootstrap]
    subprocess.Popen(consume, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


@fires("MetricNamesWithheld")
def prometheus_not_authorized(cluster: Cluster) -> None:
    cluster.stop(3)
    cluster.start(3, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
