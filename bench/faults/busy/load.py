"""Heavy producers on librdkafka. They have a process of their own, so that they do not delay the probe."""

import json
import os
import random
import select
import subprocess
import sys
import time
from collections import Counter
from dataclasses import asdict, dataclass
from pathlib import Path

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from ..cluster import BOOTSTRAP

# Values are slices of this many random bytes, which no compression window spans.
_RANDOM_BYTES = 32 << 20


@dataclass(frozen=True)
class Plan:
    topic: str
    partitions: int
    mb_per_s: float
    record_bytes: int
    producers: int
    acks: str


@dataclass
class Totals:
    """Counts of records. One that finds its producer's buffer full is skipped."""

    acknowledged: int
    waiting: int
    skipped: int
    failed: dict[str, int]


class Load:
    def __init__(self, plan: Plan, folder: Path) -> None:
        command, pipe = [sys.executable, "-m", __name__, json.dumps(asdict(plan))], subprocess.PIPE
        with (folder / "producers.log").open("a") as log:
            self._process = subprocess.Popen(
                command, stdin=pipe, stdout=pipe, stderr=log, text=True, start_new_session=True
            )
        self.totals()

    def totals(self) -> Totals:
        assert self._process.stdout
        if self._process.poll() is None:
            print(file=self._process.stdin, flush=True)
        if not (line := self._process.stdout.readline()):
            raise ChildProcessError(f"the heavy producers ended with {self._process.wait()}")
        return Totals(**json.loads(line))

    def stop(self) -> Totals:
        """Discards the records that the producers still hold."""
        totals = self.totals()
        self._process.kill()
        self._process.wait()
        return totals


def _connect(plan: Plan, number: int) -> Producer:
    producer = Producer(
        {
            "bootstrap.servers": BOOTSTRAP,
            "client.id": f"heavy-{number}",
            "acks": plan.acks,
            "allow.auto.create.topics": False,
            "enable.idempotence": plan.acks == "all",
            "delivery.timeout.ms": 30_000,
            # The Java producer's buffer sizes. Many producers share the first, so that the backlog is the same.
            "queue.buffering.max.kbytes": max((32 << 10) // plan.producers, 1 << 10),
            "socket.send.buffer.bytes": 128 << 10,
            "log_level": 4,
        }
    )
    producer.list_topics(plan.topic, timeout=60)
    return producer


def _produce(plan: Plan) -> None:
    """Offers records on a fixed schedule, and prints the totals for each line of input."""
    failed = Counter[str]()
    totals, noise = Totals(0, 0, 0, {}), os.urandom(_RANDOM_BYTES + plan.record_bytes)

    def count(error: KafkaError | None, _message: Message) -> None:
        totals.waiting -= 1
        if error:
            failed[error.name()] += 1
        else:
            totals.acknowledged += 1

    producers = [_connect(plan, number) for number in range(plan.producers)]
    began, offered = time.monotonic(), 0
    while True:
        while offered < (time.monotonic() - began) * plan.mb_per_s * 1e6 / plan.record_bytes:
            producer, start = producers[offered % len(producers)], offered * plan.record_bytes % _RANDOM_BYTES
            value, partition = noise[start : start + plan.record_bytes], random.randrange(plan.partitions)
            offered += 1
            producer.poll(0)
            try:
                producer.produce(plan.topic, value, partition=partition, on_delivery=count)
                totals.waiting += 1
            except BufferError:
                totals.skipped += 1
            except KafkaException as refusal:
                failed[refusal.args[0].name()] += 1
        if select.select([sys.stdin], [], [], 0.01)[0]:
            if not sys.stdin.readline():
                return
            for producer in producers:
                producer.poll(0)
            totals.failed = dict(failed)
            print(json.dumps(asdict(totals)), flush=True)


if __name__ == "__main__":
    _produce(Plan(**json.loads(sys.argv[1])))
