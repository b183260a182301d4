"""Real producers and consumers, and what they report. All clients of a library share one process.

That process starts a client for each input line `ID producer|consumer TOPIC KEY=VALUE…`. A producer sends a number to
each partition twice a second, and a consumer commits once a second. Each output line is `ID KIND DETAIL`:

    record PARTITION VALUE    acknowledged or consumed
    committed
    assigned
    error NAME                a send, poll or commit failed
"""

import subprocess
import sys
import time
from collections import Counter
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from .cluster import BOOTSTRAP, java
from .probe import PARTITIONS
from .waiting import in_background

LIBRARIES = ("java", "librdkafka")


@dataclass(frozen=True)
class Event:
    time: float
    kind: str
    detail: tuple[str, ...]


class Client:
    def __init__(self, role: str) -> None:
        self.history: list[Event] = []
        self._role, self._started = role, time.monotonic()

    def events(self, kind: str, since: float = 0) -> list[Event]:
        return [event for event in self.history if event.kind == kind and event.time >= since]

    def records(self) -> set[tuple[str, ...]]:
        return {event.detail for event in self.events("record")}

    def duplicates(self) -> int:
        records = [event.detail for event in self.events("record")]
        return len(records) - len(set(records))

    def errors(self, since: float) -> Counter[str]:
        return Counter(" ".join(event.detail) for event in self.events("error", since))

    def is_working(self) -> bool:
        return len({event.detail[0] for event in self.events("record", time.monotonic() - 3)}) == len(PARTITIONS)

    def longest_gap(self, since: float) -> float:
        """The longest time without a record on any one partition."""
        records = self.events("record", since)
        return max(self._gap([each for each in records if each.detail[0] == str(n)], since) for n in PARTITIONS)

    def summary(self, since: float) -> dict[str, object]:
        summary: dict[str, object] = {"longest_gap_s": self.longest_gap(since), "errors": self.errors(since)}
        if self._role == "consumer":
            summary["longest_commit_gap_s"] = self._gap(self.events("committed", since), since)
            summary["rebalances"] = len(self.events("assigned", since))
            summary["duplicates"] = self.duplicates()
        return summary

    def _gap(self, events: list[Event], since: float) -> float:
        times = [max(since, self._started), *(event.time for event in events), time.monotonic()]
        return round(max(later - earlier for earlier, later in pairwise(times)), 1)


class Library:
    def __init__(self, name: str, folder: Path) -> None:
        here = Path(__file__).parent
        command = java(f"{here}/JavaClients.java") if name == "java" else [sys.executable, f"{here}/librdkafka.py"]
        self._clients: list[Client] = []
        with (folder / f"{name}.log").open("w") as log:
            pipe = subprocess.PIPE
            self._process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=log, text=True)
        in_background(self._collect)

    def producer(self, topic: str, settings: str = "") -> Client:
        return self._start("producer", topic, f"acks=all enable.idempotence=true {settings}")

    def consumer(self, topic: str, group: str, settings: str = "") -> Client:
        return self._start("consumer", topic, f"group.id={group} auto.offset.reset=earliest {settings}")

    def _start(self, role: str, topic: str, settings: str) -> Client:
        number = len(self._clients)
        self._clients.append(Client(role))
        print(number, role, topic, f"bootstrap.servers={BOOTSTRAP}", settings, file=self._process.stdin, flush=True)
        return self._clients[number]

    def _collect(self) -> None:
        assert self._process.stdout
        for line in self._process.stdout:
            number, kind, *detail = line.split()
            self._clients[int(number)].history.append(Event(time.monotonic(), kind, tuple(detail)))
