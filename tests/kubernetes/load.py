"""A producer that writes numbered records with acks=all while a test changes the cluster."""

import threading
from typing import Self

from confluent_kafka import KafkaError, Message, Producer

from commands import Json, until


class Load:
    def __init__(self, topic: str, settings: Json) -> None:
        self.sent = 0
        self._topic = topic
        self._producer = Producer({"enable.idempotence": True, "log_level": 0, **settings})
        self._latencies: list[float] = []
        self._errors: list[KafkaError] = []
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        self.report("start")
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()
        assert self._producer.flush(120) == 0
        assert not self._errors

    def _write(self) -> None:
        while not self._stop.wait(0.05):
            self._producer.produce(self._topic, str(self.sent), str(self.sent), on_delivery=self._delivered)
            self.sent += 1
            self._producer.poll(0)

    def _delivered(self, error: KafkaError | None, message: Message) -> None:
        if error:
            self._errors.append(error)
        else:
            self._latencies.append(message.latency() or 0)

    def report(self, step: str) -> None:
        """Prints the longest wait since the last report. It depends on the machine's load, so nothing asserts it."""
        goal = len(self._latencies) + 40
        until("the producer has caught up", lambda: len(self._latencies) > goal and len(self._producer) < 10)
        latencies, self._latencies = self._latencies, []
        print(f"\n{step}: {len(latencies)} records, the slowest after {max(latencies):.2f} s", end=" ", flush=True)
