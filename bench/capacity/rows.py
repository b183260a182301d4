"""The loads, and the cluster that each one runs on."""

from dataclasses import dataclass, replace


@dataclass(frozen=True)
class Setup:
    """Every partition has a replica on each broker, and the first broker is also the controller."""

    brokers: int = 3
    tls: bool = False
    # The limited volumes of each broker. A second one holds the journal.
    volumes: int = 0


@dataclass(frozen=True)
class Load:
    """The flags of bench/light-load."""

    partitions: int = 48
    producers: int = 4
    consumers: int = 1
    batches: int = 4
    records: int = 15
    size: int = 1024
    codec: str = "none"
    rate: float = 0


@dataclass(frozen=True)
class Row:
    load: Load
    setup: Setup = Setup()
    # Whether another consumer meanwhile reads a topic that is not in the page cache.
    has_backlog: bool = False


LARGE = Load(partitions=12, batches=2, records=240)
KEYED = Load(partitions=300, batches=50, records=1)
STEADY = Load(rate=15)
ONE_VOLUME = Setup(brokers=1, volumes=1)

SATURATED = {
    "16k-batches": Row(Load()),
    "256k-batches": Row(LARGE),
    "100-bytes": Row(Load(records=135, size=100)),
    "lz4": Row(Load(records=45, codec="lz4")),
    "zstd": Row(Load(records=90, codec="zstd")),
    "keyed": Row(KEYED),
    "many-producers": Row(Load(producers=100, batches=1, records=1)),
    "five-consumers": Row(Load(consumers=5)),
}
LATENCY = {
    "steady": Row(STEADY),
    "light": Row(Load(producers=10, batches=1, records=1, rate=0.5)),
    "backlog": Row(STEADY, has_backlog=True),
}
TLS = {
    "tls-16k-batches": Row(Load(), Setup(tls=True)),
    "tls-256k-batches": Row(LARGE, Setup(tls=True)),
}
VOLUME = {
    "volume-16k-batches": Row(Load(), ONE_VOLUME),
    "volume-16k-batches-40": Row(Load(producers=40), ONE_VOLUME),
    "volume-lz4": Row(Load(records=45, codec="lz4"), ONE_VOLUME),
    "volume-256k-batches": Row(LARGE, ONE_VOLUME),
    "volume-keyed": Row(KEYED, ONE_VOLUME),
    "volume-keyed-40": Row(replace(KEYED, producers=40), ONE_VOLUME),
    "volume-keyed-lz4-40": Row(replace(KEYED, producers=40, records=3, codec="lz4"), ONE_VOLUME),
    "journal-volume": Row(Load(), Setup(brokers=1, volumes=2)),
    # The example of docs/sizing.md.
    "sizing": Row(Load(consumers=3, rate=30), Setup(volumes=1)),
}
ROWS = SATURATED | LATENCY | TLS | VOLUME

# The chart's saturating rows, with their labels.
CHARTED = {"16k-batches": "16 KiB batches", "256k-batches": "256 KiB batches", "keyed": "1 KiB, 300 partitions"}
GROUPS = {
    "chart": [*CHARTED, "steady"],
    "saturated": list(SATURATED),
    "latency": list(LATENCY),
    "tls": list(TLS),
    "volume": list(VOLUME),
    "all": list(ROWS),
}
