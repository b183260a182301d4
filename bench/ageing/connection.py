"""Ordinary Kafka requests, pipelined on one connection. A client library would need a new client for each producer."""

import random
import time
from collections.abc import Iterable, Mapping, Sequence
from functools import cache

from support import kafka_requests, wire
from support.waiting import wait_for

from ..compare.wire import Refused, check

NODE, LATEST = 1, -1
_TIMEOUT_MS = 120_000
# The batch's header, and the fields around the value of a record of 128 to 8,191 bytes.
_BATCH_OVERHEAD = 61 + 9


def now_ms() -> int:
    return int(time.time() * 1000)


@cache
def _value(size: int) -> bytes:
    return random.Random(0).randbytes(size - _BATCH_OVERHEAD)


def batch(size: int, time_ms: int | None = None, producer_id: int = -1) -> bytes:
    """A batch of one record and `size` bytes, from 200 to 8,192."""
    return kafka_requests.batch([(None, _value(size))], time_ms, producer_id)


class Connection(wire.Connection):
    """Its methods raise Refused if the broker answers with an error."""

    def __init__(self, port: int) -> None:
        super().__init__(f"127.0.0.1:{port}", _TIMEOUT_MS / 1000)

    def brokers(self) -> int:
        return len(self.ask(kafka_requests.metadata([])).brokers)

    def create_topics(self, names: Sequence[str], partitions: int, configs: Mapping[str, object] = {}) -> None:
        """Returns when every partition has its leader."""
        request = kafka_requests.create_topics(names, [[NODE]] * partitions, configs, _TIMEOUT_MS)
        check("CreateTopics", self.ask(request).topics)
        waiting = [(name, partition) for name in names for partition in range(partitions)]

        def have_leaders() -> bool:
            while waiting and self.offset_at(*waiting[-1], LATEST) is not None:
                waiting.pop()
            return not waiting

        wait_for(f"the leaders of {names[0]}", have_leaders, pause=0.05)

    def delete_topics(self, names: Sequence[str]) -> None:
        check("DeleteTopics", self.ask(kafka_requests.delete_topics(names, _TIMEOUT_MS)).responses)

    def produce(self, topic: str, requests: Iterable[Mapping[int, bytes]], acks: int) -> None:
        """Each request has one batch for each of some partitions."""
        for response in self.pipeline(kafka_requests.produce(topic, each, acks, _TIMEOUT_MS) for each in requests):
            check("Produce", response.responses[0].partition_responses)

    def fetch_batch(self, topic: str, partition: int, offset: int) -> None:
        """Reads one batch, with read_committed."""
        request = kafka_requests.fetch(topic, {partition: offset}, wait_ms=5000, partition_bytes=1, read_committed=True)
        results = self.ask(request).responses[0].partitions
        check("Fetch", results)
        if bytes(results[0].records or b"")[:8] != offset.to_bytes(8):
            raise Refused(f"Fetch: no batch at offset {offset}")

    def offset_at(self, topic: str, partition: int, time_ms: int) -> int | None:
        """None stands for an error."""
        result = self.ask(kafka_requests.list_offset(topic, partition, time_ms)).topics[0].partitions[0]
        return None if result.error_code else int(result.offset)

    def new_producer_ids(self, count: int) -> list[int]:
        ids: list[int] = []

        def has_all() -> bool:
            responses = self.pipeline([kafka_requests.init_producer_id()] * (count - len(ids)))
            ids.extend(response.producer_id for response in responses if not response.error_code)
            return len(ids) == count

        wait_for("producer ids", has_all, pause=0.005)
        return ids

    def known_producers(self, topic: str, partition: int) -> int:
        results = self.ask(kafka_requests.describe_producers(topic, [partition])).topics[0].partitions
        check("DescribeProducers", results)
        return len(results[0].active_producers)

    def commit(self, topic: str, groups: Mapping[str, Sequence[int]]) -> None:
        """Commits each group's offsets, from partition 0 on, without joining the group."""
        waiting = list(groups)

        def are_committed() -> bool:
            responses = self.pipeline(kafka_requests.commit_offsets(group, topic, groups[group]) for group in waiting)
            errors = [response.topics[0].partitions[-1].error_code for response in responses]
            waiting[:] = [group for group, error in zip(waiting, errors, strict=True) if error]
            return not waiting

        wait_for("a coordinator", lambda: not self.ask(kafka_requests.find_coordinator("any")).error_code, pause=0.05)
        wait_for("the commits", are_committed, pause=0.2)

    def has_offset(self, group: str, topic: str) -> bool:
        """Whether the coordinator answers with a committed offset for partition 0."""
        result = self.ask(kafka_requests.fetch_offset(group, topic, 0)).topics[0].partitions[0]
        return not result.error_code and result.committed_offset >= 0
