"""Runs client programs that find their cluster by name, and compares what they report with the primary's log.

Each program runs several workers. A producer sends the numbers from 0, each to partition `number % PARTITIONS` of the topic
LIBRARY-WORKER. The consumers read LIBRARY-idempotent, and commit after every poll. The programs print these lines:

    acked WORKER NUMBER                        the record is acknowledged, or its transaction is committed
    read WORKER PARTITION OFFSET EPOCH         a consumer has received a record
    committed WORKER PARTITION OFFSET          its commit has succeeded
    failed WORKER REASON                       the application got a final error
    flushed                                    after a line of input, the producers have stopped and have all their results
"""

import subprocess
import sys
import threading
import time
from collections import defaultdict
from itertools import pairwise
from pathlib import Path
from typing import Self

from support.java import JAVA, broker_jars, client_jars
from support.paths import ROOT
from support.waiting import TIMEOUT, poll
from switchover.clusters import NAME, PARTITIONS, USER, ClusterPair

HERE = Path(__file__).parent
CONSUMERS = ("classic", "consumer")
WITH_HOSTS = ["unshare", "--map-root-user", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"']


def java_program(jars: Path, source: str) -> list[object]:
    return [*JAVA, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", f"{jars}/*", HERE / source]


class Program:
    """A process whose /etc/hosts is the pair's. `with` starts and kills it."""

    def __init__(self, pair: ClusterPair, name: str, command: list[object], *settings: str, is_secured: bool = True) -> None:
        self.pair, self.name = pair, name
        login = [f"ca={pair.primary.authority / 'ca.pem'}", "mechanism=SCRAM-SHA-512", f"user={USER}", f"secret={USER}"]
        port, login = (pair.primary.port, login) if is_secured else (pair.primary.plain_port, [])
        self._command = [*WITH_HOSTS, pair.hosts, *command, f"bootstrap={NAME}:{port}", *login, *settings]
        self._log = pair.folder / f"{name}.log"
        self.failures: list[str] = []
        # For each kind of line and worker: when the line arrived, and its numbers.
        self.events: dict[tuple[str, str], list[tuple[float, list[int]]]] = defaultdict(list)

    def __enter__(self) -> Self:
        with self._log.open("w") as log:
            pipe = subprocess.PIPE
            self.process = subprocess.Popen(list(map(str, self._command)), stdin=pipe, stdout=pipe, stderr=log, text=True, bufsize=1)
        self._reader = threading.Thread(target=self._collect)
        self._reader.start()
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        self.process.kill()
        self.process.wait()
        self._reader.join()
        if error_type:
            print(f"{self.name}:", *self._log.read_text().splitlines()[-20:], sep="\n")

    def _collect(self) -> None:
        for line in self.process.stdout:
            kind, worker, *rest = [*line.split(), ""]
            if kind == "failed":
                self.failures.append(line.strip())
            else:
                self.events[kind, worker].append((time.monotonic(), [int(word) for word in rest if word]))

    def wait_for_lines(self, kind: str, worker: str, count: int, since: float = 0) -> None:
        def has_them() -> bool:
            assert not self.failures and self.process.poll() is None, f"{self.name}: {self.failures[:5]}"
            return sum(at > since for at, _ in self.events[kind, worker]) >= count

        assert poll(has_them), f"{self.name} {worker} has stalled before {count} lines of '{kind}'"

    def longest_pause(self, kind: str, worker: str) -> float:
        return max(later - earlier for (earlier, _), (later, _) in pairwise(self.events[kind, worker]))


class Application(Program):
    """The producers and consumers of one client library."""

    def __init__(self, pair: ClusterPair, library: str, *settings: str) -> None:
        super().__init__(pair, library, self._program(library, pair.folder), *settings)
        # Only librdkafka has no idempotence by default.
        self.producers = ["idempotent", "transactional"] + (["plain"] if library == "librdkafka" else [])
        pair.primary.create(*(f"{library}-{worker}" for worker in self.producers))

    @staticmethod
    def _program(library: str, folder: Path) -> list[object]:
        if library == "java":
            return java_program(broker_jars("4.4.0"), "MovingClients.java")
        if library == "franz-go":
            subprocess.run(["go", "-C", ROOT / "tests/clients/go", "build", "-trimpath", "-o", folder / library, "."], check=True)
            return [folder / library, "move"]
        return [sys.executable, HERE / "moving_clients.py"]

    def wait_for_progress(self, since: float) -> None:
        """Waits until every worker has worked after `since`, for longer than an earlier response could explain."""
        for worker in self.producers:
            self.wait_for_lines("acked", worker, 3 * PARTITIONS, since)
        for worker in CONSUMERS:
            self.wait_for_lines("committed", worker, 3 * PARTITIONS, since)

    def stop_and_check(self, has_broker_failed: bool = False) -> None:
        """Every record must be acknowledged, and be in the primary's log once and in order. Prints a line for each worker."""
        self.process.stdin.write("\n")
        self.wait_for_lines("flushed", "", 1)
        for worker in self.producers:
            acked = sorted(number for _, (number,) in self.events["acked", worker])
            assert acked == list(range(len(acked))), f"{self.name} {worker} skipped or repeated an acknowledgement"
            logs = [list(map(int, values)) for values in self.pair.primary.read(f"{self.name}-{worker}")]
            if worker == "plain":
                # Without idempotence, any retry may reorder records, and one after a broker's failure may repeat them.
                if repeated := sum(len(log) - len(set(log)) for log in logs):
                    print(f"{self.name} {worker} producer: {repeated} records are in the log twice")
                logs = [sorted(set(log) if has_broker_failed else log) for log in logs]
            assert logs == [acked[partition::PARTITIONS] for partition in range(PARTITIONS)], f"{self.name} {worker}"
            pause = self.longest_pause("acked", worker)
            print(f"{self.name} {worker} producer: {len(acked)} acknowledged, 0 failed, equal to the log, longest pause {pause:.1f} s")
        for worker in CONSUMERS:
            self._check_consumer(worker, len(self.events["acked", "idempotent"]))

    def _check_consumer(self, worker: str, total: int) -> None:
        reads = self.events["read", worker]
        assert poll(lambda: len({tuple(numbers[:2]) for _, numbers in reads}) == total, TIMEOUT), f"{self.name} {worker} missed records"
        assert not self.failures, self.failures
        # Within one cluster, a member that has just joined again may fetch its offsets before its last commit arrives.
        for moved in self.pair.name_changes:
            committed = {partition: offset for at, (partition, offset) in self.events["committed", worker] if at < moved}
            again = [(partition, offset) for at, (partition, offset, _) in reads if at > moved and offset < committed.get(partition, 0)]
            assert not again, f"{self.name} {worker} read {again} although the old primary had their commit"
        in_log_order = sorted(numbers for _, numbers in reads)
        assert all(one[0] != other[0] or one[2] <= other[2] for one, other in pairwise(in_log_order)), "a leader epoch went back"
        pause = self.longest_pause("read", worker)
        print(f"{self.name} {worker} group: {total} read, {len(reads) - total} of them twice, longest pause {pause:.1f} s")


class StreamsApplication(Program):
    """Counts the records of `input_topic` in each partition, with exactly-once."""

    def __init__(self, pair: ClusterPair, input_topic: str, protocol: str) -> None:
        settings = (f"input={input_topic}", f"protocol={protocol}", f"state={pair.folder / 'streams-state'}")
        super().__init__(pair, "streams", java_program(client_jars(), "MovingStreams.java"), *settings)
        self.input_topic = input_topic
        pair.primary.create("counts")

    def wait_for_progress(self, since: float) -> None:
        self.wait_for_lines("read", "streams", 3 * PARTITIONS, since)

    def check(self) -> None:
        """Call it after the input has stopped. Each input must have one output, with the right total."""
        inputs = self.pair.primary.read(self.input_topic)
        expected = [[f"{count} {value}" for count, value in enumerate(values, 1)] for values in inputs]
        poll(lambda: sum(map(len, self.pair.primary.read("counts"))) >= sum(map(len, inputs)))
        assert self.pair.primary.read("counts") == expected and not self.failures, self.failures
        print(f"streams: {sum(map(len, inputs))} totals, each once and in order, longest pause {self.longest_pause('read', 'streams'):.1f} s")
