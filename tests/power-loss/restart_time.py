"""Measures the time until a broker is ready after kill -9, with an empty and with a full journal. See journal.sh."""

import argparse
import os
import random
import re
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

ROOT = Path(__file__).resolve().parent.parent.parent
# A checkpoint stops pausing when three quarters of the journal are in use, so it rarely gets fuller.
FULL_SHARE = 0.7
# Checkpoints that keep up hold a large journal near half of its size. After this time, nearly the fullest that it has been is enough.
PEAK_SECONDS, PEAK_SHARE = 12, 0.9
FILL_SECONDS = 120


def used_bytes(port):
    with urllib.request.urlopen(f"http://127.0.0.1:{port + 10000}/metrics", timeout=30) as response:
        found = re.search(r"^ottla_log_journal_used_bytes\S* (\S+)$", response.read().decode(), re.MULTILINE)
    return float(found[1]) if found else 0


def fill(port, arguments):
    """Produces until the journal is as full as it gets, or the time is up."""
    producer = Producer({"bootstrap.servers": f"127.0.0.1:{port}", "log_level": 0})
    value = os.urandom(arguments.record_bytes)
    began, peak = time.monotonic(), 0
    while (seconds := time.monotonic() - began) < FILL_SECONDS:
        peak = max(peak, used := used_bytes(port))
        if used >= FULL_SHARE * arguments.journal_bytes or (seconds >= PEAK_SECONDS and used >= PEAK_SHARE * peak):
            return
        for _ in range(max(1, (4 << 20) // len(value))):
            producer.produce("filled", value, partition=random.randrange(arguments.partitions))
        producer.flush()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--partitions", type=int, default=1000)
    parser.add_argument("--record-bytes", type=int, default=4096)
    parser.add_argument("--journal-bytes", type=int, default=256 << 20)
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    port = 10000 + random.randrange(600) * 16
    with tempfile.TemporaryDirectory(prefix="ottla-restart-") as folder:
        data = Path(folder)
        start = [ROOT / "scripts/start-cluster.sh", "--data", data, "--base-port", str(port), "--brokers", "1"]
        start += ["--controllers", "1", "--set", f"ottla.journal.bytes={arguments.journal_bytes}"]

        def kill_and_restart():
            pid = int((data / "pids/broker-1.pid").read_text())
            os.kill(pid, signal.SIGKILL)
            began = time.monotonic()
            while Path(f"/proc/{pid}/fd").exists() and os.listdir(f"/proc/{pid}/fd"):
                time.sleep(0.01)
            subprocess.run(start, check=True, capture_output=True)
            seconds = time.monotonic() - began
            replayed = re.findall(r"replayed_bytes\D+(\d+)", (data / "logs/broker-1.log").read_text())[-1]
            print(f"{arguments.partitions} partitions, {int(replayed) >> 20} MiB replayed: ready after {seconds:.2f} s")
            return int(replayed), seconds

        try:
            subprocess.run(start, check=True, capture_output=True)
            admin = AdminClient({"bootstrap.servers": f"127.0.0.1:{port}", "log_level": 0})
            admin.create_topics([NewTopic("filled", arguments.partitions, 1)], request_timeout=300)["filled"].result()
            _, empty_seconds = kill_and_restart()
            fill(port, arguments)
            replayed, seconds = kill_and_restart()
            if seconds > empty_seconds:
                print(f"The full journal added {seconds - empty_seconds:.2f} s: {replayed / 1e6 / (seconds - empty_seconds):.0f} MB/s")
        finally:
            subprocess.run([ROOT / "scripts/stop-cluster.sh", "--data", data], check=False, capture_output=True)


if __name__ == "__main__":
    main()
