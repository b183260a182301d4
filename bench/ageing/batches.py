"""Record batches of one size, built fast enough to fill a node from Python."""

import random
import time
from struct import pack

_HEADER_BYTES = 61
# The length, attributes, timestamp, offset, key, value length and header count of a record of 128 to 8,191 bytes.
_RECORD_OVERHEAD = 9


def _crc_of_byte(crc: int) -> int:
    for _ in range(8):
        crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc


_CRC_TABLE = [_crc_of_byte(byte) for byte in range(256)]


def _update_crc(crc: int, data: bytes) -> int:
    for byte in data:
        crc = _CRC_TABLE[crc & 255 ^ byte] ^ crc >> 8
    return crc


def _with_length(data: bytes) -> bytes:
    return bytes([2 * len(data) & 127 | 128, 2 * len(data) >> 7]) + data


def now_ms() -> int:
    return int(time.time() * 1000)


class Batches:
    """Batches of `size` bytes, from 200 to 8,192, that all have the same record."""

    def __init__(self, size: int) -> None:
        value = random.Random(0).randbytes(size - _HEADER_BYTES - _RECORD_OVERHEAD)
        self._record = _with_length(b"\0\0\0\1" + _with_length(value) + b"\0")
        # A CRC is linear, so the record's effect on each bit of the header's CRC is computed only once.
        self._record_crc = _update_crc(0, self._record) ^ 0xFFFFFFFF
        self._bit_crcs = [(1 << bit, _update_crc(1 << bit, bytes(len(self._record)))) for bit in range(32)]

    def build(self, time_ms: int, producer_id: int = -1) -> bytes:
        """With a producer id, this is the producer's first batch."""
        epoch = sequence = min(producer_id, 0)
        header = pack(">hiqqqhii", 0, 0, time_ms, time_ms, producer_id, epoch, sequence, 1)
        header_crc, crc = _update_crc(0xFFFFFFFF, header), self._record_crc
        for bit, bit_crc in self._bit_crcs:
            if header_crc & bit:
                crc ^= bit_crc
        return pack(">qiibI", 0, 9 + len(header) + len(self._record), -1, 2, crc) + header + self._record
