"""Runs every suite, several at a time. Some share a cluster, and the others start their own.

Suites wait for most of their time.
"""

import os
import queue
import re
import signal
import subprocess
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import java_tools
from own_cluster import FULL, SIDES

HERE = Path(__file__).resolve().parent
# What a suite uses that starts clusters of its own.
OWN = re.compile(r"\b(ClusterInRacks|OwnCluster|Stage)\b")
# The first reads a metric that other suites' consumers would raise too. In the second, a login expires if its renewal is a
# second late.
ALONE = ("test_fetch_sessions", "test_security_login")
# In the quick form, these change only their own topics and groups, so they run beside the shared cluster's other suites.
INDEPENDENT = () if FULL else ("test_group_scenarios", "test_java", "test_java_groups")
# Seconds after which a suite hangs: some calls of librdkafka wait for ever. It is aborted, and prints where its threads are.
DEADLINE = 6 * 3600 if FULL else 1200
# Long suites. The quick form leaves their faults to the simulator and the chaos tests, and their commands to the Rust tests.
ONLY_FULL = {
    "test_broker_gone",
    "test_coordinator_moves",
    "test_disks",
    "test_dump_log",
    "test_java_operators",
    "test_java_quorum",
    "test_leader_killed",
    "test_racks",
    "test_share_group_tools",
    "test_streams",
    "test_transaction_tools",
}


def suites() -> list[list[str]]:
    """What runs in one process: first all that share the cluster."""
    shared, own = [], []
    for file in sorted(HERE.glob("test_*.py")):
        if file.stem in ALONE or (file.stem in ONLY_FULL and not FULL):
            continue
        if file.stem in INDEPENDENT or OWN.search(file.read_text()):
            own.append([file.stem])
        else:
            shared.append(file.stem)
    return [shared, *own]


def run(modules: list[str], sides: "queue.SimpleQueue[int]") -> bool:
    """Whether all went well; says what they say as it comes."""
    name = modules[0] if len(modules) == 1 else "shared"
    side = sides.get()
    process = subprocess.Popen(
        [sys.executable, "-X", "faulthandler", "-m", "unittest", "--verbose", *modules],
        cwd=HERE,
        env=os.environ | {"CLIENTS_SIDE": str(side)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
    )
    deadline = threading.Timer(DEADLINE, process.send_signal, [signal.SIGABRT])
    deadline.daemon = True
    deadline.start()
    with process:
        assert process.stdout is not None
        for line in process.stdout:
            print(f"{name.removeprefix('test_')} | {line}", end="", flush=True)
    deadline.cancel()
    sides.put(side)
    return process.returncode == 0


def main() -> int:
    sides: queue.SimpleQueue[int] = queue.SimpleQueue()
    for side in range(SIDES):
        sides.put(side)
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor(SIDES) as pool:
        archive = Path(folder) / "kafka.jsa"
        java_tools.archive_classes(archive, os.environ["OTTLA_BOOTSTRAP"])
        if archive.exists():
            os.environ["KAFKA_CLASS_ARCHIVE"] = str(archive)
        failed = [module for module in ALONE if not run([module], sides)]
        parts = suites()
        ended = list(pool.map(lambda modules: run(modules, sides), parts))
    failed += [" ".join(modules) for modules, well in zip(parts, ended, strict=True) if not well]
    if failed:
        print(f"failed: {', '.join(failed)}", file=sys.stderr)
    return len(failed)


if __name__ == "__main__":
    sys.exit(main())
