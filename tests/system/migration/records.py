"""Reads records through a client, and batches from segment files."""

import struct
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    Message,
    TopicPartition,
)

from migration.clients import PARTITIONS
from support.site import retry_until

# The partition and the offset of a record.
Position = tuple[int, int]
# Positions in a record batch. The checksum covers everything from the attributes on.
LENGTH_END, CHECKSUM, ATTRIBUTES, LAST_OFFSET_DELTA = 12, 17, 21, 23


def read_topic(bootstrap: str, topic: str) -> dict[Position, Message]:
    """Returns all committed records, each partition's in order."""
    settings = {"group.id": "checker", "enable.auto.commit": False, "enable.partition.eof": True, "check.crcs": True}
    consumer = Consumer(settings | {"bootstrap.servers": bootstrap, "log_level": 0})
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])
    records, ended = {}, set()

    def is_at_end() -> bool:
        while messages := consumer.consume(10_000, 0.2):
            for one in messages:
                if not one.error():
                    records[one.partition(), one.offset()] = one
                elif one.error().code() == KafkaError._PARTITION_EOF:
                    ended.add(one.partition())
        return len(ended) == PARTITIONS

    retry_until(f"the end of {topic}", is_at_end)
    consumer.close()
    return records


def read_values(bootstrap: str, topic: str) -> dict[Position, bytes]:
    return {position: record.value() for position, record in read_topic(bootstrap, topic).items()}


@dataclass
class StoredBatch:
    """A record batch in a segment file."""

    file: Path
    start: int
    data: bytes

    @property
    def offsets(self) -> range:
        (base,), (delta,) = struct.unpack_from(">q", self.data), struct.unpack_from(">i", self.data, LAST_OFFSET_DELTA)
        return range(base, base + delta + 1)

    def alter(self) -> None:
        """Flips a bit in the last record's value, and stores a checksum that is valid for the new contents."""
        data = bytearray(self.data)
        data[-2] ^= 1
        struct.pack_into(">I", data, CHECKSUM, crc32c(data[ATTRIBUTES:]))
        with self.file.open("r+b") as file:
            file.seek(self.start)
            file.write(data)


def stored_batches(replica: Path) -> Iterator[StoredBatch]:
    for file in sorted(replica.glob("*.log")):
        data, start = file.read_bytes(), 0
        while start < len(data):
            end = start + LENGTH_END + struct.unpack_from(">i", data, start + 8)[0]
            yield StoredBatch(file, start, data[start:end])
            start = end


def crc32c(data: bytearray) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 * (crc & 1))
    return crc ^ 0xFFFFFFFF
