"""The clients that write transactions, unmodified, each a process of its own: `transactional_client.py` and its likes in Java
and Go."""

from __future__ import annotations

import dataclasses
import glob
import os
import sys
from pathlib import Path

from cluster import wait_until
from java_tools import SHORT_LIVED
from running import Running

CLASSIC, CONSUMER = "classic", "consumer"
CONFLUENT, KAFKA_PYTHON, AIOKAFKA, FRANZ_GO = "confluent", "kafka-python", "aiokafka", "franz-go"
# The second knows nothing of KIP-890: its producer keeps its epoch from one transaction to the next, as those of all others do.
JAVA, JAVA_3 = "java", "java 3.9"
# Where tests/clients/run.sh has the jars of each.
_JARS = {JAVA: "KAFKA_JARS", JAVA_3: "KAFKA_3_JARS"}

# Milliseconds, for transactions that nobody leaves open.
LONG_TIMEOUT_MS = 60_000
SESSION_MS = 10_000


@dataclasses.dataclass(frozen=True)
class Kind:
    """A client, and the protocol of the group that it reads as."""

    client: str
    protocol: str = CLASSIC

    def __str__(self) -> str:
        return self.client + (" (KIP-848)" if self.protocol == CONSUMER else "")

    def command(self, mode: str, **settings: object) -> list[str]:
        """The command line of its program."""
        words = [mode, *(f"{key.replace('_', '-')}={value}" for key, value in settings.items())]
        if self.client in _JARS:
            jars = glob.glob(os.path.join(os.environ[_JARS[self.client]], "*.jar"))
            path = ":".join([*sorted(jars), os.environ["JAVA_PROGRAMS"]])
            quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"
            return ["java", *SHORT_LIVED, quiet, "-cp", path, "TransactionalClient", *words]
        if self.client == FRANZ_GO:
            return [os.environ["FRANZ_GO"], *words]
        return [sys.executable, str(Path(__file__).with_name("transactional_client.py")), self.client, *words]


class Writer:
    """A transactional producer that does what it is told, and answers."""

    def __init__(self, kind: Kind, bootstrap: str, name: str, timeout_ms: int = LONG_TIMEOUT_MS) -> None:
        """Returns when it has its producer id: whoever had the name before is fenced."""
        self._program = Running(kind.command("write", bootstrap=bootstrap, id=name, timeout=timeout_ms))
        self._answered = 0
        assert (answer := self._answer()) == "ok", answer

    def _answer(self) -> str:
        def is_there() -> bool:
            return len(self._program.lines) > self._answered or self._program.has_ended()

        wait_until(is_there, lambda: f"no answer: {self._program.log[-5:]}")
        assert len(self._program.lines) > self._answered, f"ended by itself: {self._program.log[-20:]}"
        self._answered += 1
        return self._program.lines[self._answered - 1]

    def tries(self, order: str) -> str:
        """`ok`, or why it failed."""
        self._program.tell(order)
        return self._answer()

    def does(self, *orders: str) -> None:
        for order in orders:
            answer = self.tries(order)
            assert answer == "ok", f"{order}: {answer}"

    def kill(self) -> None:
        self._program.kill()


class Copier:
    """Copies one topic to another as a member of a group."""

    def __init__(
        self, kind: Kind, bootstrap: str, name: str, group: str, source: str, target: str, abort_every: int
    ) -> None:
        self._name = name
        self._program = Running(
            kind.command(
                "copy",
                bootstrap=bootstrap,
                id=name,
                timeout=LONG_TIMEOUT_MS,
                group=group,
                protocol=kind.protocol,
                session=SESSION_MS,
                input=source,
                output=target,
                abort_every=abort_every,
            )
        )

    def has_ended(self) -> bool:
        return self._program.has_ended()

    def commits(self) -> int:
        """How many transactions it has committed."""
        return sum(line.startswith("committed ") for line in list(self._program.lines))

    def aborts(self) -> list[str]:
        """Why it has aborted others, but for those that it was told to."""
        lines = [line for line in list(self._program.lines) if line.startswith("aborting ")]
        return [line.removeprefix("aborting ") for line in lines if line != "aborting on purpose"]

    def stop(self) -> bool:
        """SIGTERM. Returns whether it ended in order."""
        return self._program.end() and self._program.lines[-1:] == ["done"]

    def kill(self) -> None:
        """kill -9, whatever it is at."""
        self._program.kill()

    def __str__(self) -> str:
        told = [*self._program.lines[-6:], *self._program.log[-12:]]
        return f"{self._name}, {'ended' if self.has_ended() else 'runs'}" + "".join(f"\n      {line}" for line in told)
