"""Ordinary Kafka requests, pipelined on one connection. A client library would need a new client for each producer."""

import socket
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice
from struct import pack, unpack_from
from typing import Self

from ..compare.wire import FIND_COORDINATOR, OFFSET_COMMIT, Refused, string
from ..faults.waiting import until

_PRODUCE, _FETCH, _LIST_OFFSETS, _METADATA, _OFFSET_FETCH = 0, 1, 2, 3, 9
_CREATE_TOPICS, _DELETE_TOPICS, _INIT_PRODUCER_ID, _DESCRIBE_PRODUCERS = 19, 20, 22, 61
_TIMEOUT_MS = 120_000
# The responses to twice as many requests must fit the socket's buffers.
_REQUESTS_PER_WRITE = 16
_PRODUCE_RESULT_BYTES, _PRODUCER_STATE_BYTES = 22, 37
LATEST = -1


def _array(items: Iterable[bytes]) -> bytes:
    items = list(items)
    return b"".join([pack(">i", len(items)), *items])


def _one_topic(topic: str, partitions: Iterable[bytes]) -> bytes:
    return _array([string(topic) + _array(partitions)])


def _check(what: str, response: bytes, position: int) -> None:
    if error := unpack_from(">h", response, position)[0]:
        raise Refused(f"{what}: error {error}")


class Connection:
    """Its methods raise Refused if the broker answers with an error."""

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), timeout=_TIMEOUT_MS / 1000)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._input = self._socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._input.close()
        self._socket.close()

    def _pipeline(self, key: int, version: int, bodies: Iterable[bytes]) -> Iterator[bytes]:
        header, bodies, unanswered = pack(">hhi", key, version, 1) + string("ageing"), iter(bodies), 0
        while (some := list(islice(bodies, _REQUESTS_PER_WRITE))) or unanswered:
            frames = (part for body in some for part in (pack(">i", len(header) + len(body)), header, body))
            self._socket.sendall(b"".join(frames))
            for _ in range(unanswered):
                if len(size := self._input.read(4)) < 4:
                    raise ConnectionError("the broker closed the connection")
                yield self._input.read(int.from_bytes(size))[4:]
            unanswered = len(some)

    def _ask(self, key: int, version: int, body: bytes) -> bytes:
        return next(self._pipeline(key, version, [body]))

    def brokers(self) -> int:
        return int.from_bytes(self._ask(_METADATA, 1, _array([]))[:4])

    def create_topics(self, names: Sequence[str], partitions: int, configs: Mapping[str, object] = {}) -> None:
        """Returns when every partition has its leader."""
        layout = pack(">ihi", partitions, 1, 0) + _array(string(k) + string(str(v)) for k, v in configs.items())
        body = _array(string(name) + layout for name in names) + pack(">i?", _TIMEOUT_MS, False)
        response = self._ask(_CREATE_TOPICS, 2, body)
        if not all(string(name) + b"\0\0" in response for name in names):
            raise Refused(f"CreateTopics: {response[:300]!r}")
        waiting = [(name, partition) for name in names for partition in range(partitions)]

        def have_leaders() -> bool:
            while waiting and self.offset_at(*waiting[-1], LATEST) is not None:
                waiting.pop()
            return not waiting

        until(f"the leaders of {names[0]}", have_leaders)

    def delete_topics(self, names: Sequence[str]) -> None:
        response = self._ask(_DELETE_TOPICS, 1, _array(map(string, names)) + pack(">i", _TIMEOUT_MS))
        if not all(string(name) + b"\0\0" in response for name in names):
            raise Refused(f"DeleteTopics: {response[:300]!r}")

    def produce(self, topic: str, requests: Iterable[Mapping[int, bytes]], acks: int) -> None:
        """Each request has one batch for each of some partitions."""
        head = pack(">hhi", -1, acks, _TIMEOUT_MS)
        bodies = (
            head + _one_topic(topic, (pack(">ii", index, len(batch)) + batch for index, batch in batches.items()))
            for batches in requests
        )
        for response in self._pipeline(_PRODUCE, 3, bodies):
            if any(errors := response[15 + len(topic) : -4 : _PRODUCE_RESULT_BYTES]):
                raise Refused(f"Produce: errors {set(errors) - {0}}")

    def fetch_batch(self, topic: str, partition: int, offset: int) -> None:
        """Reads one batch, with read_committed."""
        body = pack(">iiiib", -1, 5000, 1, 1, 1) + _one_topic(topic, [pack(">iqi", partition, offset, 1)])
        response, position = self._ask(_FETCH, 4, body), 18 + len(topic)
        _check("Fetch", response, position)
        if not response.startswith(pack(">q", offset), position + 26):
            raise Refused(f"Fetch: no batch at offset {offset}")

    def offset_at(self, topic: str, partition: int, time_ms: int) -> int | None:
        """None stands for an error."""
        response = self._ask(_LIST_OFFSETS, 1, pack(">i", -1) + _one_topic(topic, [pack(">iq", partition, time_ms)]))
        error, _, offset = unpack_from(">hqq", response, 14 + len(topic))
        return None if error else offset

    def new_producer_ids(self, count: int) -> list[int]:
        ids: list[int] = []

        def has_all() -> bool:
            responses = self._pipeline(_INIT_PRODUCER_ID, 1, [pack(">hi", -1, _TIMEOUT_MS)] * (count - len(ids)))
            ids.extend(int.from_bytes(response[6:14]) for response in responses if response[4:6] == b"\0\0")
            return len(ids) == count

        until("producer ids", has_all, pause=0.005)
        return ids

    def known_producers(self, topic: str, partition: int) -> int:
        body = bytes([0, 2, len(topic) + 1]) + topic.encode() + pack(">bih", 2, partition, 0)
        response, position = self._ask(_DESCRIBE_PRODUCERS, 0, body), 12 + len(topic)
        _check("DescribeProducers", response, position)
        return (len(response) - position) // _PRODUCER_STATE_BYTES

    def commit(self, topic: str, groups: Mapping[str, Sequence[int]]) -> None:
        """Commits each group's offsets, from partition 0 on, without joining the group."""
        waiting = list(groups)

        def body(group: str) -> bytes:
            offsets = (pack(">iqh", index, offset, 0) for index, offset in enumerate(groups[group]))
            return b"".join([string(group), pack(">ih", -1, 0), _one_topic(topic, offsets)])

        def are_committed() -> bool:
            responses = list(self._pipeline(OFFSET_COMMIT, 5, map(body, waiting)))
            waiting[:] = [group for group, got in zip(waiting, responses, strict=True) if got[-2:] != b"\0\0"]
            return not waiting

        until("a coordinator", lambda: self._ask(FIND_COORDINATOR, 0, string("any"))[:2] == b"\0\0")
        until("the commits", are_committed, pause=0.2)

    def has_offset(self, group: str, topic: str) -> bool:
        """Whether the coordinator answers with a committed offset for partition 0."""
        response = self._ask(_OFFSET_FETCH, 1, string(group) + _one_topic(topic, [pack(">i", 0)]))
        return response[-2:] == b"\0\0" and unpack_from(">q", response, 14 + len(topic))[0] >= 0
