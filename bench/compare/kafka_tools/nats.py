"""NATS JetStream, measured with its own `nats bench`. One stream with file storage stands for a topic."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from ..client import Failed
from ..clusters import Cluster
from ..runs import Figures
from .options import Side
from .rows import Kind, Row
from .systems import CONSUMED_TOPIC, System, run_tool

PRODUCED_STREAM = "produced"
# Go programs need no warm-up, so fewer records give the same figures.
MAX_RECORDS = 200_000
# Outside an atomic batch, `sync_interval: always` syncs each record separately.
MAX_SEPARATELY_SYNCED_RECORDS = 10_000
TOOL_BYTES_PER_MB = 1 << 20


class NatsServer(Cluster):
    name = "nats"

    def __init__(self, folder: Path, port: int, program: Path, syncs: bool) -> None:
        super().__init__(folder, port, {}, brokers=1, controllers=0)
        self.program, self.syncs = program, syncs

    def configure(self) -> list[tuple[str, str, Path]]:
        (self.folder / "logs").mkdir(parents=True)
        jetstream = {"store_dir": str(self.folder / "data")} | ({"sync_interval": "always"} if self.syncs else {})
        path = self.folder / "nats.conf"
        path.write_text(json.dumps({"listen": self.bootstrap, "jetstream": jetstream}, indent=1))
        return [("brokers", "nats-server", path)]

    def format(self, _files: object) -> None:
        """The server creates its store."""

    def command(self, path: Path) -> list[Path | str]:
        return [self.program, "--config", path]


class Nats(System):
    def __init__(self, side: Side, programs: Path, folder: Path, port: int) -> None:
        super().__init__(side)
        self.server = NatsServer(folder, port, programs / "nats-server", side.syncs)
        self.cli = [str(programs / "nats"), "--no-context", f"--server=nats://{self.server.bootstrap}", "--timeout=60s"]
        self.is_filled = False

    def measure(self, row: Row) -> Figures:
        syncs_each = self.side.syncs and row.kind is Kind.PRODUCE and not row.batch_bytes
        return super().measure(replace(row, records=min(row.records, MAX_SEPARATELY_SYNCED_RECORDS if syncs_each else MAX_RECORDS)))

    @contextmanager
    def prepared(self, row: Row) -> Iterator[list[str]]:
        with self.running(self.server):
            if row.kind is Kind.CONSUME:
                if not self.is_filled:
                    run_tool([*self._publish(row, CONSUMED_TOPIC), "--persistasync"])
                    self.is_filled = True
                # An ordered consumer acknowledges nothing, which is closest to reading a partition.
                yield self._bench(row, CONSUMED_TOPIC, "ordered")
                return
            yield self._publish(row, PRODUCED_STREAM)
            run_tool([*self.cli, "stream", "rm", "--force", PRODUCED_STREAM])

    def _bench(self, row: Row, stream: str, *words: str) -> list[str]:
        return [*self.cli, "bench", "js", *words, f"--stream={stream}", f"--msgs={row.records}", f"--size={row.record_bytes}", "--no-progress"]

    def _publish(self, row: Row, stream: str) -> list[str]:
        mode = ["async"]
        if row.batch_bytes:
            # Only an atomic batch shares one sync. Without sync, it is the slowest way to publish.
            mode = ["atomic" if self.side.syncs else "fast", f"--batch={row.batch_bytes // row.record_bytes}"]
        # The default size limit would make the server delete records during the measurement.
        return self._bench(row, stream, "pub", *mode, stream, "--create", f"--maxbytes={2 * row.records * (row.record_bytes + 200)}")

    def read_figures(self, row: Row, output: str) -> Figures:
        """The tool's latencies are those of whole batches, and cannot be compared with Kafka's."""
        if not (rate := re.search(r"stats: ([\d,]+) msgs/sec", output)):
            raise Failed(f"nats bench reported no rate: {output.strip()[-600:]}")
        return {"mb_per_second": int(rate[1].replace(",", "")) * row.record_bytes / TOOL_BYTES_PER_MB}
