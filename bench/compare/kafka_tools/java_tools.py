"""The command lines of Kafka's performance tools, and the figures in their output."""

import random
import re
import string
from pathlib import Path

from ..client import Failed
from ..runs import Figures
from .rows import Kind, Row

# The heap that Kafka's scripts give these tools.
JAVA = ("java", "-Xmx512m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
PAYLOADS = 1000

# With a warm-up, the producer prints a second summary for the steady state. The last one counts.
PRODUCER_SUMMARY = r"(\d+)(?: steady state)? records sent, .*\(([\d.]+) MB/sec\).* (\d+) ms 50th.* (\d+) ms 99th"
LATENCY_SUMMARY = r"Avg latency: ([\d.]+) ms\s+Percentiles: 50th = \d+, 99th = (\d+)"


class JavaTools:
    def __init__(self, jars: Path, work: Path) -> None:
        self.jars, self.work = jars, work

    def command(self, row: Row, bootstrap: str, topic: str) -> list[str]:
        arguments: list[object] = ["--bootstrap-server", bootstrap, "--topic", topic, "--num-records", row.records]
        if row.kind is Kind.CONSUME:
            tool = "ConsumerPerformance"
        elif row.kind is Kind.END_TO_END:
            tool = "EndToEndLatency"
            arguments += ["--producer-acks", "all", "--record-size", row.record_bytes]
        else:
            tool = "ProducerPerformance"
            arguments += ["--throughput", -1]
            if row.is_steady:
                arguments += ["--payload-file", self._payload_file(row.record_bytes), "--warmup-records", row.warm_up_records]
            else:
                arguments += ["--record-size", row.record_bytes]
            if row.batch_bytes:
                arguments += ["--command-property", f"batch.size={row.batch_bytes}", "linger.ms=10"]
        # The tools format numbers for the locale.
        return [*JAVA, "-Duser.language=en", "-cp", f"{self.jars}/*", f"org.apache.kafka.tools.{tool}", *map(str, arguments)]

    def _payload_file(self, record_bytes: int) -> Path:
        """Random capital letters, like the payloads that the tool invents."""
        path = self.work / f"payloads-{record_bytes}.txt"
        if not path.exists():
            path.write_text("\n".join("".join(random.choices(string.ascii_uppercase, k=record_bytes)) for _ in range(PAYLOADS)))
        return path


def read_figures(row: Row, output: str) -> Figures:
    """The tools exit with 0 also when records fail, so this compares their counts with the row's."""
    if row.kind is Kind.END_TO_END and (latency := re.search(LATENCY_SUMMARY, output)):
        return {"mean_ms": float(latency[1]), "p99_ms": int(latency[2])}
    if row.kind is Kind.PRODUCE and (summaries := re.findall(PRODUCER_SUMMARY, output)):
        _, rate, p50, p99 = summaries[-1]
        if int(summaries[0][0]) == row.records:
            return {"mb_per_second": float(rate), "p50_ms": int(p50), "p99_ms": int(p99)}
    if row.kind is Kind.CONSUME and len(lines := [line.split(", ") for line in output.splitlines() if ", " in line]) == 2:
        columns = dict(zip(*lines, strict=True))
        if int(columns["data.consumed.in.nMsg"]) >= row.records:
            # This rate leaves out the time to join the group.
            return {"mb_per_second": float(columns["fetch.MB.sec"])}
    raise Failed(f"the tool did not report {row.records} records: {output.strip()[-600:]}")
