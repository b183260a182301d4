"""The steps of each scenario. A scenario yields its results as they become known."""

import fcntl
import itertools
import os
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import Producer
from support.waiting import wait_for

from . import probe
from .clients import LIBRARIES, Client, Library
from .cluster import BOOTSTRAP, Cluster
from .network import MACHINES, Switch
from .waiting import in_background, seconds_since
from .watch import Watch, start_light_load

Results = Iterator[Mapping[str, object]]

SHORT_TIMEOUTS = {
    "java": "request.timeout.ms=5000 socket.connection.setup.timeout.ms=3000",
    "librdkafka": "socket.timeout.ms=5000 socket.connection.setup.timeout.ms=3000",
}


@dataclass(frozen=True)
class Options:
    watch: float
    rounds: int
    with_controller: bool
    lock: Path | None


def environment(cluster: Cluster, options: Options) -> Results:
    with _shared_lock(options.lock):
        yield {"start_s": _start(cluster)}
        for number, kills_controller in itertools.product(range(options.rounds), (False, True)):
            yield from _fail_over(cluster, f"round-{number}-{kills_controller}", kills_controller)
    if options.watch:
        # A new topic has its preferred leaders, so no leader change is due.
        probe.create_topic(cluster, "watched")
        writes = start_light_load(cluster, "watched")
        yield {"watched_s": options.watch, **Watch(cluster, "watched").changes(options.watch), **writes}


def _fail_over(cluster: Cluster, topic: str, kills_controller: bool) -> Results:
    probe.create_topic(cluster, topic)
    victim = _victim(cluster, kills_controller)
    partition = _partition_led_by(victim, topic)
    elections, killed = cluster.elections(), time.monotonic()
    cluster.kill(victim)
    if kills_controller:
        wait_for("a new active controller", lambda: cluster.elections() != elections, pause=0.02)
        yield {"controller_failover_s": seconds_since(killed)}
    wait_for("a write to the new leader", lambda: probe.write(cluster, topic, partition), pause=0.05)
    yield {"controller_and_leader_failover_s" if kills_controller else "leader_failover_s": seconds_since(killed)}
    restarted = time.monotonic()
    cluster.start(victim)
    probe.wait_until_in_sync(cluster, topic)
    yield {"rejoin_s": seconds_since(restarted)}


def vanished_machine(cluster: Cluster, options: Options) -> Results:
    assert isinstance(cluster.network, Switch)
    _start(cluster)
    # The consumers have their own topic, so that a stalled producer does not look like a stalled consumer.
    for topic in ("produced", "consumed"):
        probe.create_topic(cluster, topic)
    start_light_load(cluster, "consumed")
    victim = _victim(cluster, options.with_controller)
    rows = _start_clients_with_each_setting(cluster, victim, options.rounds)
    clients = list(itertools.chain(*rows.values()))
    _warm_up(clients)
    partition = _partition_led_by(victim, "produced")
    was_controller, vanished = victim == cluster.active_controller(), time.monotonic()
    cluster.network.unplugged.add(victim)
    cluster.kill(victim)
    wait_for("a write to the new leader", lambda: probe.write(cluster, "produced", partition), pause=0.05)
    yield {"was_active_controller": was_controller, "leader_failover_s": seconds_since(vanished)}
    time.sleep(options.watch)
    with suppress(TimeoutError):
        wait_for("the clients to resume", lambda: all(client.is_working() for client in clients), timeout=300)
    for name, copies in rows.items():
        yield {
            "client": name,
            "longest_gap_s": sorted(client.longest_gap(vanished) for client in copies),
            "still_stalled": sum(not client.is_working() for client in copies),
            "rebalances": sum(len(client.events("assigned", vanished)) for client in copies),
            "duplicates": sum(client.duplicates() for client in copies),
            "errors": sum((client.errors(vanished) for client in copies), Counter[str]()),
        }


def _start_clients_with_each_setting(cluster: Cluster, victim: int, copies: int) -> dict[str, list[Client]]:
    survivor = next(broker for broker in MACHINES if broker != victim)
    rows = {}
    for name in LIBRARIES:
        library = Library(name, cluster.root)
        for label, settings in (("defaults", ""), ("short-timeouts", SHORT_TIMEOUTS[name])):
            rows[f"{name} producer, {label}"] = [library.producer("produced", settings) for _ in range(copies)]
            for fate, broker in (("stays", survivor), ("vanishes", victim)):
                groups = (probe.group_coordinated_by(broker, f"{name}-{label}-{n}") for n in range(copies))
                consumers = [library.consumer("consumed", group, settings) for group in groups]
                rows[f"{name} consumer whose coordinator {fate}, {label}"] = consumers
    return rows


def no_controllers(cluster: Cluster, options: Options) -> Results:
    _start(cluster)
    for topic in (*LIBRARIES, "late"):
        probe.create_topic(cluster, topic)
    libraries = {name: Library(name, cluster.root) for name in LIBRARIES}
    clients = {}
    for name, library in libraries.items():
        clients[f"{name} producer"] = library.producer(name)
        clients[f"{name} consumer"] = library.consumer(name, f"{name}-early")
    _warm_up(list(clients.values()))
    watch, killed = Watch(cluster, "java"), time.monotonic()
    cluster.kill(*cluster.controllers)
    yield {"phase": "no controller", **watch.changes(options.watch / 2)}
    for name, library in libraries.items():
        clients[f"new {name} consumer"] = library.consumer(name, f"{name}-late")
        # A producer asks any broker for its id, and the brokers can differ in whether they have ids left.
        for number in range(options.rounds):
            clients[f"new {name} producer {number + 1}"] = library.producer("late")
    yield {"phase": "no controller, with new clients", **watch.changes(options.watch / 2)}
    cluster.start(*cluster.controllers)
    yield {"phase": "the minute after the controllers' start", **watch.changes(60)}
    probe.create_topic(cluster, "after-the-return")
    for name, client in clients.items():
        yield {"client": name, **client.summary(killed)}
    for name in LIBRARIES:
        yield {"library": name, **_compare(clients[f"{name} producer"], clients[f"{name} consumer"])}


def _compare(producer: Client, consumer: Client) -> dict[str, int]:
    acknowledged = producer.records()
    with suppress(TimeoutError):
        wait_for("the consumer to catch up", lambda: acknowledged <= consumer.records(), timeout=60)
    return {"acknowledged": len(acknowledged), "lost": len(acknowledged - consumer.records())}


def saturated(cluster: Cluster, options: Options) -> Results:
    size = str(64 << 20)
    value = os.urandom(10_000)
    counts = Counter(writes=0, failed_writes=0)

    def count(error: object, _message: object) -> None:
        counts["failed_writes" if error else "writes"] += 1

    def flood(partition: int) -> None:
        settings = {"enable.idempotence": True, "queue.buffering.max.kbytes": 32 << 10, "log_level": 2}
        producer = Producer({"bootstrap.servers": BOOTSTRAP, **settings})
        while True:
            try:
                producer.produce("flooded", value, partition=partition, on_delivery=count)
            except BufferError:
                producer.poll(0.1)

    with _shared_lock(options.lock):
        _start(cluster)
        probe.create_topic(cluster, "flooded", {"segment.bytes": size, "retention.bytes": size})
        watch = Watch(cluster, "flooded")
        for partition in 2 * list(probe.PARTITIONS):
            in_background(flood, partition)
        changes = watch.changes(options.watch)
        yield {"watched_s": options.watch, **changes, **counts, "written_mb": counts["writes"] * len(value) // 10**6}


def _start(cluster: Cluster) -> float:
    began = time.monotonic()
    cluster.start(*cluster.nodes)
    probe.create_topic(cluster, "first")
    return seconds_since(began)


def _warm_up(clients: list[Client]) -> None:
    wait_for("the clients to start", lambda: all(client.is_working() for client in clients))
    time.sleep(10)


def _victim(cluster: Cluster, is_controller: bool) -> int:
    active = cluster.active_controller()
    return active if is_controller else next(node for node in MACHINES if node != active)


def _partition_led_by(broker: int, topic: str) -> int:
    for index, partition in probe.partitions(broker, topic).items():
        if partition.leader == broker:
            return index
    raise ChildProcessError(f"broker {broker} lost its leadership of {topic} before the fault")


@contextmanager
def _shared_lock(path: Path | None) -> Iterator[None]:
    if path is None:
        yield
        return
    with path.open("a") as file:
        fcntl.flock(file, fcntl.LOCK_SH)
        yield
