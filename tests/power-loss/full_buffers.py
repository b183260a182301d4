"""Cuts the power while a broker's write buffers hold many acknowledged records that only its journal has. See journal.sh."""

import argparse
import itertools
import os
import shutil
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import power_loss
from confluent_kafka import KafkaError, Message, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from disks import Disks
from nodes import Nodes

TIMEOUT = 180.0
PRODUCERS = 16
RECORD_BYTES = 16 << 10
# Together they fill four of the largest groups, so the next group is always ready while the last one syncs.
RECORDS_IN_FLIGHT = 32
# A checkpoint empties the buffers, and begins when the journal is half full. A journal takes at most 5 % of its disk.
JOURNAL_BYTES, DISK_BYTES = 1 << 30, 24 << 30
MAX_LOAD_BYTES = 2 << 30
PADDING = os.urandom(2 * RECORD_BYTES)
power_loss.PATIENCE = TIMEOUT


def value_of(topic: str, number: int) -> bytes:
    return (f"{topic} {number} ".encode() + PADDING[number % RECORD_BYTES :])[:RECORD_BYTES]


class OneBroker(Nodes):
    """With one replica, every loss shows."""

    def __init__(self, data: Path) -> None:
        super().__init__(data, debug=False)
        self._debug = ["--brokers", "1", "--controllers", "1", "--set", f"ottla.journal.bytes={JOURNAL_BYTES}"]


class TopicWriter:
    """A producer that writes to the partitions of its own topic in turn, with one record in each batch."""

    def __init__(self, bootstrap: str, topic: str) -> None:
        self.topic = topic
        # The number of each acknowledged record, by partition and offset.
        self.acknowledged: dict[tuple[int, int], int] = {}
        settings = {"acks": "all", "batch.num.messages": 1, "linger.ms": 0, "log_level": 2}
        self._producer = Producer({"bootstrap.servers": bootstrap, **settings})
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._stop.set()
        self._thread.join()
        self._producer.purge()
        self._producer.poll(0)

    def _write(self) -> None:
        for number in itertools.count():
            while len(self._producer) >= RECORDS_IN_FLIGHT and not self._stop.is_set():
                self._producer.poll(0.01)
            if self._stop.is_set():
                return
            partition = number % power_loss.PARTITIONS[self.topic]
            self._producer.produce(self.topic, value_of(self.topic, number), partition=partition, on_delivery=self._note)

    def _note(self, error: KafkaError | None, message: Message) -> None:
        if error is None:
            self.acknowledged[message.partition(), message.offset()] = int(message.value()[:40].split()[1])


def acknowledged_bytes(writers: list[TopicWriter]) -> int:
    return RECORD_BYTES * sum(len(writer.acknowledged) for writer in writers)


def buffered_bytes(log_dir: Path, writers: list[TopicWriter]) -> int:
    """Returns a lower bound for the acknowledged bytes that the segment files lack, even in the page cache."""
    acknowledged = acknowledged_bytes(writers)
    segments = (segment for writer in writers for segment in log_dir.glob(f"{writer.topic}-*/*.log"))
    return acknowledged - sum(segment.stat().st_size for segment in segments)


def freeze_with_full_buffers(nodes: Nodes, log_dir: Path, writers: list[TopicWriter], wanted: int) -> int:
    """Stops the nodes when the buffers hold `wanted` bytes, and returns how many they hold."""
    deadline, most = time.monotonic() + TIMEOUT, 0
    while time.monotonic() < deadline and acknowledged_bytes(writers) < MAX_LOAD_BYTES:
        # Only a stopped broker's files can be compared with the acknowledgements, but a long pause ends the deferral.
        most = max(most, estimate := buffered_bytes(log_dir, writers))
        if estimate >= wanted:
            nodes.freeze()
            if (buffered := buffered_bytes(log_dir, writers)) >= wanted:
                return buffered
            nodes.resume()
        time.sleep(0.2)
    raise RuntimeError(
        f"the write buffers held at most {most >> 20} MiB of {acknowledged_bytes(writers) >> 20} MiB. They need 16 GiB of memory "
        "for 100 MiB, and a record for each partition every second. Lower --buffered-mib or --partitions"
    )


def create_topics(bootstrap: str, partitions: int) -> list[str]:
    topics = [f"buffered{number}" for number in range(PRODUCERS)]
    power_loss.PARTITIONS.update(dict.fromkeys(topics, -(-partitions // PRODUCERS)))
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 2})
    new = [NewTopic(topic, power_loss.PARTITIONS[topic], 1) for topic in topics]
    for created in admin.create_topics(new, operation_timeout=TIMEOUT, request_timeout=TIMEOUT).values():
        created.result()
    return topics


def lost_records(bootstrap: str, writer: TopicWriter) -> Iterator[tuple[int, int]]:
    found = power_loss.read_back(bootstrap, writer.topic)
    return (place for place, number in writer.acknowledged.items() if found.get(place) != value_of(writer.topic, number))


def passes_on(file_system: str, arguments: argparse.Namespace, folder: Path) -> bool:
    data = folder / "data"
    nodes, disks = OneBroker(data), Disks(folder, data, ["controller-101", "broker-1"], file_system, DISK_BYTES)
    writers: list[TopicWriter] = []
    try:
        disks.mount()
        nodes.start()
        writers = [TopicWriter(nodes.bootstrap, topic) for topic in create_topics(nodes.bootstrap, arguments.partitions)]
        buffered = freeze_with_full_buffers(nodes, data / "broker-1", writers, arguments.buffered_mib << 20)
        disks.copy()
        for writer in writers:
            writer.stop()
        nodes.kill()
        disks.replace_by_copies()
        disks.mount()
        began = time.monotonic()
        nodes.start()
        seconds = time.monotonic() - began
        lost = [(writer.topic, *place) for writer in writers for place in lost_records(nodes.bootstrap, writer)]
        print(
            f"{file_system}: {acknowledged_bytes(writers) >> 20} MiB acknowledged on {arguments.partitions} partitions, "
            f"{buffered >> 20} MiB of them in no segment file; ready after {seconds:.1f} s; {len(lost)} records lost",
            flush=True,
        )
        damage = [line for line in (data / "logs/broker-1.log").read_text(errors="replace").splitlines() if "is damaged" in line]
        if lost or damage:
            print(*lost[:10], *damage[:10], *nodes.warnings(), sep="\n", file=sys.stderr)
        return not lost and not damage
    except BaseException:
        print("\n".join(nodes.warnings()), file=sys.stderr)
        raise
    finally:
        nodes.kill()
        for writer in writers:
            writer.stop()
        disks.close()


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/power-loss/journal.sh --full-buffers")
    parser.add_argument("--fs", action="append", choices=["ext4", "xfs"])
    parser.add_argument("--buffered-mib", type=int, default=100)
    parser.add_argument("--partitions", type=int, default=2000)
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    for file_system in arguments.fs or ["ext4", "xfs"]:
        folder = Path(tempfile.mkdtemp(prefix="ottla-buffers-"))
        try:
            if not passes_on(file_system, arguments, folder):
                sys.exit("journal: failed")
        finally:
            if str(folder) not in Path("/proc/self/mounts").read_text():
                shutil.rmtree(folder)
    print("journal: no acknowledged record was lost with full write buffers")


if __name__ == "__main__":
    main()
