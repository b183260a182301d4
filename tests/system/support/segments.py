"""Reads and damages segment files."""

import contextlib
import os
import struct
from typing import NamedTuple

from kafka.record import MemoryRecords


class Record(NamedTuple):
    offset: int
    key: bytes | None
    value: bytes | None


class StoredBatch(NamedTuple):
    position: int
    base_offset: int
    data: bytes


def flip_bit(path, position, mask=1):
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, position)[0] ^ mask]), position)


def stored_batches(segment):
    """The complete batches of a segment file, unverified. A file that was just removed has none."""
    data, position, batches = b"", 0, []
    with contextlib.suppress(FileNotFoundError):
        data = segment.read_bytes()
    while position + 61 <= len(data):
        base_offset, length = struct.unpack_from(">qi", data, position)
        end = position + 12 + length
        if length < 49 or end > len(data):
            break
        batches.append(StoredBatch(position, base_offset, data[position:end]))
        position = end
    return batches


def decode(data):
    """The data records in these batches, including aborted ones, and the offset after the last batch."""
    batches, records, next_offset = MemoryRecords(bytes(data)), [], 0
    while batch := batches.next_batch():
        next_offset = batch.base_offset + batch.last_offset_delta + 1
        if not batch.is_control_batch:
            records += [Record(record.offset, record.key, record.value) for record in batch]
    return records, next_offset
