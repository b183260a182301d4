"""A change that deletes records says so and asks at a terminal, and the restart check says yes only if it has seen enough."""

import contextlib
import os
import pty
import select
import subprocess

import pytest

from support.cluster import Cluster
from support.waiting import TIMEOUT

LOSS = "permanently deletes the records that are older than"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=1) as started:
        yield started


@contextlib.contextmanager
def at_terminal(cluster, *arguments, stderr=None):
    """Starts a command whose input is a terminal, and yields its process and the person's end of the terminal."""
    person, terminal = pty.openpty()
    command = [cluster.binary, *map(str, arguments), "--bootstrap-server", cluster.bootstrap]
    with subprocess.Popen(command, stdin=terminal, stdout=subprocess.PIPE, stderr=stderr or terminal, text=True) as process:
        try:
            yield process, person
        finally:
            process.kill()
            os.close(person)
            os.close(terminal)


def read_until(person, words):
    shown = ""
    while words not in shown:
        assert select.select([person], [], [], TIMEOUT)[0], shown
        shown += os.read(person, 4096).decode()
    return shown


def test_a_script_that_redirects_its_errors_is_not_asked(cluster):
    cluster.create("logged", [1])
    with at_terminal(cluster, "configs", "alter", "--topic=logged", "--set=retention.ms=1h", stderr=subprocess.PIPE) as (process, _):
        assert LOSS in process.communicate(timeout=TIMEOUT)[1] and process.returncode == 0


def test_apply_names_a_shorter_retention_and_asks_at_a_terminal(cluster):
    cluster.create("applied", [1])
    file = cluster.root / "topics.yaml"
    file.write_text("topics:\n  - name: applied\n    config:\n      retention.ms: 30\n")
    assert LOSS in cluster.ottla("apply", "--file", file, "--dry-run").stderr
    with at_terminal(cluster, "apply", "--file", file) as (process, person):
        assert LOSS in read_until(person, "Type yes")
        os.write(person, b"no\n")
        assert process.wait(TIMEOUT) == 1
    assert LOSS in cluster.ottla("apply", "--file", file).stderr


def test_releasing_a_pinned_retention_is_a_loss(cluster):
    cluster.create("pinned", [1], {"retention.ms": -1, "ottla.pinned.defaults": "retention.ms=-1"})
    assert LOSS not in cluster.ottla("configs", "alter", "--topic=pinned", "--delete=retention.ms").stderr
    assert LOSS in cluster.ottla("configs", "alter", "--topic=pinned", "--unpin=retention.ms").stderr


def test_an_override_on_the_answering_broker_hides_no_loss(cluster):
    cluster.create("inheriting", [1])
    cluster.ottla("configs", "alter", "--broker=1", "--set=log.retention.bytes=-1")
    done = cluster.ottla("configs", "alter", "--cluster", "--set=log.retention.bytes=1GiB", "--dry-run")
    assert "each partition that exceeds 1GiB" in done.stderr, done


def test_a_confirmed_deletion_spares_a_topic_that_has_taken_the_name(cluster):
    for is_replaced in (True, False):
        topic = f"replaced-{is_replaced}"
        cluster.create(topic, [1])
        cluster.produce(topic, [(b"key", b"value")])
        with at_terminal(cluster, "topics", "delete", topic) as (process, person):
            read_until(person, "Type yes")
            if is_replaced:
                cluster.ottla("topics", "delete", topic)
                cluster.create(topic, [1])
            os.write(person, b"yes\n")
            assert process.wait(TIMEOUT) == int(is_replaced)
            assert is_replaced or topic in process.stdout.read()
        assert (topic in cluster.states()) == is_replaced


def test_a_restart_is_refused_as_soon_as_the_controllers_have_lost_their_majority():
    with Cluster(brokers=1, controllers=3) as cluster:
        assert "Yes" in cluster.ottla("brokers", "check-restart", "1").stdout
        (active,) = (row["node"] for row in cluster.rows("quorum", "status") if row["role"] == "leader")
        first, second = (node for node in cluster.controllers if node != active)
        cluster.kill(first)
        assert "Yes" in cluster.ottla("brokers", "check-restart", "1").stdout
        cluster.kill(second)
        done = cluster.ottla("brokers", "check-restart", "1", check=False)
        assert done.returncode == 1 and "controller" in done.stderr, done
