"""Replaces the franz-go producers with the librdkafka producer of bench/load. The consumer stays the same."""

from collections.abc import Sequence
from pathlib import Path

from ..client import Client, Failed, Running
from ..measure import RECORD_BYTES
from ..runs import Figures
from .load import EXIT_TIMEOUT_SECONDS, KeyedLoad
from .options import Row

# With --told, --seconds only limits the wait for input.
INPUT_TIMEOUT_SECONDS = 86400


class LibrdkafkaLoad(KeyedLoad):
    STAGES = ("consumed",)

    def __init__(self, load: Path, keyed_load: Path, bootstrap: str, topic: str, row: Row, flags: Sequence[str]) -> None:
        super().__init__(keyed_load, bootstrap, topic, row.partitions, row.rate, [*flags, "-consume-only"])
        self.client = Client(load)
        self.arguments = ["--bootstrap", bootstrap, "--topic", topic, "--rate", row.rate, "--record-bytes", RECORD_BYTES]
        self.arguments += ["--told", "--warm-up-seconds", 0, "--seconds", INPUT_TIMEOUT_SECONDS]
        # These records have no keys. A random partition for each spreads them as keys would.
        self.arguments += ["--property", "sticky.partitioning.linger.ms=0"]
        self.producer: Running | None = None

    def start_schedule(self) -> None:
        super().start_schedule()
        self.producer = self.client.begin("produce", *self.arguments)

    def pids(self) -> list[int]:
        assert self.producer
        return [*super().pids(), self.producer.process.pid]

    def open_window(self) -> None:
        assert self.producer
        if self.producer.process.poll() is not None:
            raise Failed(f"the librdkafka producer exited: {self.producer.process.communicate()[1].strip()}")
        super().open_window()
        self.producer.tell()

    def close_window(self) -> Figures:
        assert self.producer
        results = super().close_window()
        produced = self.producer.finish(2 * EXIT_TIMEOUT_SECONDS)
        if produced["failed"] or not produced["records"]:
            raise Failed(f"the librdkafka producer failed: {produced['first_failure'] or 'no record was acknowledged'}")
        # The producer's window closes a moment after the consumer's.
        records = round(produced["records_per_second"] * results["seconds"])
        results["acknowledged"] = {"records": records, "total": produced["records_sent"], "latency_ms": produced["acknowledgement_ms"]}
        results["consumed"]["latency_ms"] = None
        return results

    def kill(self) -> None:
        super().kill()
        if self.producer:
            self.producer.kill()
