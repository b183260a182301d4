"""Single requests to the running brokers. They show the cluster's state without a client's timeouts and backoff."""

import io
import itertools
import struct
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from ..compare import wire
from .cluster import CLIENT_PORT, Cluster
from .network import MACHINES, address
from .waiting import until

PARTITIONS = range(len(MACHINES))
_PRODUCE, _METADATA, _CREATE_TOPICS = 0, 3, 19
_TOPIC_ALREADY_EXISTS = 36
_TIMEOUT_MS = 30_000


@dataclass(frozen=True)
class Partition:
    leader: int
    replicas: frozenset[int]
    isr: frozenset[int]


class _Response(io.BytesIO):
    def number(self, size: int = 4) -> int:
        return int.from_bytes(self.read(size), signed=True)

    def numbers(self) -> list[int]:
        return [self.number() for _ in range(self.number())]

    def skip(self, *fields: int | type[str]) -> None:
        """Each field is a size in bytes, or `str` for a nullable string."""
        for field in fields:
            self.read(field if isinstance(field, int) else max(self.number(2), 0))


def _ask(broker: int, key: int, version: int, body: bytes) -> _Response | None:
    try:
        return _Response(wire.ask((address(broker), CLIENT_PORT), key, version, body, _TIMEOUT_MS / 1000))
    except (OSError, wire.Refused):
        return None


def _array(items: Iterable[bytes]) -> bytes:
    items = list(items)
    return len(items).to_bytes(4) + b"".join(items)


def _crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def _batch() -> bytes:
    """One record, whose value is the time."""
    now = int(time.time() * 1000)
    value = str(now).encode()
    record = bytes([0, 0, 0, 1, 2 * len(value), *value, 0])
    checked = struct.pack(">hiqqqhiiB", 0, 0, now, now, -1, -1, -1, 1, 2 * len(record)) + record
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, _crc32c(checked)) + checked


def produce(broker: int, topic: str, indexes: Iterable[int]) -> dict[int, int]:
    """Sends each partition a record with acks=all, and returns their error codes. Empty if there is no response."""
    batch = _batch()
    data = _array([wire.string(topic) + _array(struct.pack(">ii", index, len(batch)) + batch for index in indexes)])
    codes = {}
    if response := _ask(broker, _PRODUCE, 7, struct.pack(">hhi", -1, -1, _TIMEOUT_MS) + data):
        response.skip(4, str)
        for _ in range(response.number()):
            index = response.number()
            codes[index] = response.number(2)
            response.skip(8, 8, 8)
    return codes


def write(cluster: Cluster, topic: str, partition: int) -> bool:
    """Whether any broker acknowledges a record with acks=all."""
    brokers = sorted(cluster.brokers(), key=lambda broker: broker != MACHINES[partition])
    return any(produce(broker, topic, [partition]).get(partition) == 0 for broker in brokers)


def partitions(broker: int, topic: str) -> dict[int, Partition]:
    """Empty if the broker does not answer or does not know the topic."""
    found = {}
    if response := _ask(broker, _METADATA, 4, _array([wire.string(topic)]) + b"\0"):
        response.skip(4)
        for _ in range(response.number()):
            response.skip(4, str, 4, str)
        response.skip(str, 4, 4, 2, str, 1)
        for _ in range(response.number()):
            response.skip(2)
            index, leader = response.number(), response.number()
            replicas, isr = response.numbers(), response.numbers()
            found[index] = Partition(leader, frozenset(replicas), frozenset(isr))
    return found


def wait_until_in_sync(cluster: Cluster, topic: str) -> None:
    def is_in_sync(broker: int) -> bool:
        return [each.isr for each in partitions(broker, topic).values()] == [frozenset(MACHINES)] * len(PARTITIONS)

    until(f"all replicas of {topic} to be in sync", lambda: all(map(is_in_sync, cluster.brokers())), pause=0.1)


def create_topic(cluster: Cluster, topic: str, configs: Mapping[str, str] = {}) -> None:
    """Returns when the topic is in sync and writable. Partition N prefers broker N + 1 as its leader."""
    placement = _array(n.to_bytes(4) + _array(m.to_bytes(4) for m in MACHINES[n:] + MACHINES[:n]) for n in PARTITIONS)
    pairs = (wire.string(key) + wire.string(value) for key, value in {"min.insync.replicas": "2", **configs}.items())
    request = _array([wire.string(topic) + struct.pack(">ih", -1, -1) + placement + _array(pairs)])

    def is_created() -> bool:
        response = _ask(cluster.brokers()[0], _CREATE_TOPICS, 2, request + struct.pack(">i?", _TIMEOUT_MS, False))
        if not response:
            return False
        response.skip(4, 4, str)
        return response.number(2) in (0, _TOPIC_ALREADY_EXISTS)

    until(f"the creation of {topic}", is_created, pause=0.2)
    wait_until_in_sync(cluster, topic)
    until(f"a write to each partition of {topic}", lambda: all(write(cluster, topic, n) for n in PARTITIONS))


def group_coordinated_by(broker: int, prefix: str) -> str:
    """The name of a group whose coordinator is this broker."""
    numbers, name = itertools.count(), ""

    def next_name_fits() -> bool:
        nonlocal name
        name = f"{prefix}-{next(numbers)}"
        try:
            return bool(wire.find_coordinator((address(broker), CLIENT_PORT), name)[0] == broker)
        except (OSError, wire.Refused):
            return False

    until(f"a group on broker {broker}", next_name_fits)
    return name
