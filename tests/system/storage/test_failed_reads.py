"""A broker's reads fail or hang."""

import contextlib
import subprocess

import pytest

from support.cluster import Cluster
from support.waiting import wait_for


@contextlib.contextmanager
def faulty_reads(cluster, effect, *files):
    """Applies `effect` to broker 1's reads of these files, or of all files."""
    paths = [f"--trace-path={file}" for file in files]
    fault = ["strace", "-fqo", "/dev/null", "--trace=pread64", f"--inject=pread64:{effect}", *paths]
    with subprocess.Popen([*fault, "-p", str(cluster.processes[1].pid)]) as strace:
        try:
            yield
        finally:
            strace.kill()


def finds_damage(cluster):
    cluster.ottla("partitions", "verify", "orders", check=False)
    return "the disk cannot read" in cluster.log(1)


@pytest.mark.slow
def test_the_only_copy_outlasts_a_passing_error_and_a_failed_disk():
    with Cluster(brokers=1) as cluster:
        cluster.create("orders", [1])
        records = cluster.fill("orders", 2)
        with faulty_reads(cluster, "error=EIO", cluster.segments(1, "orders")[0]):
            wait_for("the damage to be found", lambda: finds_damage(cluster))
            assert not cluster.is_healthy()
            records += cluster.produce("orders", [(b"key", b"while reads fail")])
        ranges = cluster.replica_dir(1, "orders") / "damaged-ranges"
        wait_for("the range to be read again", lambda: not ranges.exists())
        assert cluster.read("orders") == records

        with faulty_reads(cluster, "error=EIO"):
            wait_for("the directory to fail", lambda: finds_damage(cluster) and "log directory is offline" in cluster.log(1))
        wait_for("the broker to exit", lambda: not cluster.is_running(1))
        assert not ranges.exists()
        cluster.resume()
        assert cluster.read("orders") == records


@pytest.mark.slow
def test_a_leader_whose_reads_hang_is_replaced_and_returns():
    with Cluster(settings={"ottla.scrub.interval.ms": 1000}) as cluster:
        cluster.create("orders", [1, 2, 3])
        records = cluster.fill("orders", 2)
        with faulty_reads(cluster, "delay_enter=120s", cluster.segments(1, "orders")[0]):
            wait_for("another leader", lambda: cluster.state("orders").leader in (2, 3))
        cluster.wait_for_state("orders", isr=[1, 2, 3])
        assert cluster.read("orders") == records
