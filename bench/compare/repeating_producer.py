"""A producer that repeats one prepared request. It needs so little CPU time that it can saturate a broker on the same two cores."""

import os
import socket
import struct
from dataclasses import dataclass

from .client import Failed
from .wire import ask, receive, string

PRODUCE, CREATE_TOPICS = 0, 19
# As in the Java producer by default: five requests in flight, and batches of at most 16 KiB.
IN_FLIGHT = 5
RECORDS_PER_BATCH, RECORD_BYTES = 15, 1024
TIMEOUT_SECONDS = 60
CRC32C_POLYNOMIAL = 0x82F63B78


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (CRC32C_POLYNOMIAL if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def varint(number: int) -> bytes:
    """Encodes a field of a record, which is in zigzag form."""
    rest, encoded = number << 1 ^ number >> 63, b""
    while rest > 0x7F:
        encoded += bytes([rest & 0x7F | 0x80])
        rest >>= 7
    return encoded + bytes([rest])


def record_batch(timestamp_ms: int) -> bytes:
    """Returns a batch without a producer id, which a broker appends again whenever it is repeated."""
    records = b""
    for offset in range(RECORDS_PER_BATCH):
        record = b"\0" + varint(0) + varint(offset) + varint(-1) + varint(RECORD_BYTES) + os.urandom(RECORD_BYTES) + varint(0)
        records += varint(len(record)) + record
    checked = struct.pack(">hiqqqhii", 0, RECORDS_PER_BATCH - 1, timestamp_ms, timestamp_ms, -1, -1, -1, RECORDS_PER_BATCH) + records
    body = struct.pack(">ibI", -1, 2, crc32c(checked)) + checked
    return struct.pack(">qi", 0, len(body)) + body


@dataclass(frozen=True)
class Topic:
    """A topic whose partitions are all led by broker 1, which listens at `leader`."""

    leader: tuple[str, int]
    name: str
    partitions: int
    replicas: int

    def create(self) -> None:
        """Raises `Failed` until all of the topic's brokers are registered."""
        brokers = struct.pack(f">i{self.replicas}i", self.replicas, *range(1, self.replicas + 1))
        assignments = b"".join(struct.pack(">i", partition) + brokers for partition in range(self.partitions))
        body = struct.pack(">i", 1) + string(self.name) + struct.pack(">ihi", -1, -1, self.partitions) + assignments
        response = ask(self.leader, CREATE_TOPICS, 2, body + struct.pack(">ii?", 0, TIMEOUT_SECONDS * 1000, False), TIMEOUT_SECONDS)
        if error := struct.unpack_from(">h", response, 8 + len(string(self.name)))[0]:
            raise Failed(f"creating {self.name} failed with the error code {error}")

    @property
    def bytes_per_request(self) -> int:
        return self.partitions * RECORDS_PER_BATCH * RECORD_BYTES

    def produce(self, batch: bytes, requests: int) -> None:
        """Sends the batch to every partition in each request, with `acks=all`. Raises `Failed` if one is not acknowledged."""
        body = struct.pack(">hhihhhii", PRODUCE, 3, 1, -1, -1, -1, TIMEOUT_SECONDS * 1000, 1)
        body += string(self.name) + struct.pack(">i", self.partitions)
        body += b"".join(struct.pack(">ii", partition, len(batch)) + batch for partition in range(self.partitions))
        request = struct.pack(">i", len(body)) + body
        with socket.create_connection(self.leader, timeout=TIMEOUT_SECONDS) as connection:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for number in range(requests + IN_FLIGHT):
                if number >= IN_FLIGHT:
                    self.check(receive(connection, struct.unpack(">i", receive(connection, 4))[0]))
                if number < requests:
                    connection.sendall(request)

    def check(self, response: bytes) -> None:
        results = response[8 + len(string(self.name)) + 4 : -4]
        errors = [error for _, error, _, _ in struct.iter_unpack(">ihqq", results)]
        if errors != [0] * self.partitions:
            raise Failed(f"producing to {self.name} failed with the error codes {sorted(set(errors))}")
