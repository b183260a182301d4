"""The options of a scenario on limited volumes."""

import argparse
from pathlib import Path

# Ottla's journal takes the appends up to this size, and so they are written twice.
_JOURNALED_BYTES = 128 << 10


class Options(argparse.Namespace):
    scenario: str
    kafka: bool
    peer: Path | None
    combined: bool
    volume_rate: float
    volume_requests: int
    request_ms: float
    sync_ms: float
    load: float | None
    acks: str
    flush_messages: bool
    producers: int
    partitions: int | None
    record_bytes: int
    watch: float
    sample: float
    timeout: float
    set: list[str]
    logs: Path | None

    @property
    def capacity(self) -> float:
        """The MB/s of records that a volume sustains, if nothing else is written to it."""
        return self.volume_rate / (2 if self.record_bytes <= _JOURNALED_BYTES else 1)


def _positive(text: str) -> float:
    if not 0 < (number := float(text)) < float("inf"):
        raise argparse.ArgumentTypeError("must be positive")
    return number


def _count(text: str) -> int:
    _positive(text)
    return int(text)


def add_to(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    system = parser.add_mutually_exclusive_group().add_argument
    system("--kafka", action="store_true", help="run Apache Kafka instead of Ottla")
    system("--peer", type=Path, metavar="BINARY", help="broker 2 runs this earlier release")
    add("--combined", action="store_true", help="brokers 1 to 3 are also the controllers, on the same volumes")
    add("--volume-rate", type=_positive, default=15, metavar="MB/S", help="each volume's throughput (default: 15)")
    add("--volume-requests", type=_count, default=3000, metavar="N", help="its requests per second (default: 3000)")
    add("--request-ms", type=_positive, default=0.5, metavar="MS", help="the latency of a read or write (default: 0.5)")
    add("--sync-ms", type=_positive, default=1, metavar="MS", help="what a sync takes besides its bytes (default: 1)")
    add("--load", type=_positive, metavar="FACTOR", help="the offered multiple of its capacity (default: 3 or 0.5)")
    add("--acks", choices=("0", "1", "all"), default="all", help="of the heavy producers (default: all)")
    add("--flush-messages", action="store_true", help="the heavy topic has Kafka's default of flush.messages")
    add("--producers", type=_count, default=1, metavar="N", help="heavy producers (default: 1)")
    add("--partitions", type=_count, metavar="N", help="of the heavy topic (default: 24; demoted-failover 200)")
    add("--record-bytes", type=_count, default=200_000, metavar="N", help="of the heavy producers (default: 200000)")
    add("--watch", type=_positive, metavar="SECONDS", help="the time that the list of scenarios names")
    add("--sample", type=_positive, default=10, metavar="SECONDS", help="the period of each p99 (default: 10)")
    add("--timeout", type=_positive, default=180, metavar="SECONDS", help="for an operation to end (default: 180)")
    add("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of every node")
    add("--logs", type=Path, metavar="FOLDER", help="keep the logs, a timeline and the last metrics here")
