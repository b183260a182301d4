"""All four engines return a consumer's rows, by path and through the catalog, from a folder and from SeaweedFS.

With `-n 0 -s`, each test prints a line for each engine and way.
"""

import contextlib
import itertools
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.paths import ROOT
from support.waiting import wait_for
from tables.engines import ALL, Engine
from tables.lake import TYPED, Lake, transact
from tables.orders import FORMATS

pytestmark = pytest.mark.slow

# With the lowest target lag, the writer is always in a commit or a merge while records arrive.
NO_LAG = "ottla.iceberg.target.lag.ms=10"
# The number of small files that are merged.
MERGED_FILES = 30
KILLS = 6


@contextlib.contextmanager
def seaweedfs():
    """The server stops when the input of `cat` is closed."""
    command = [ROOT / "scripts/with-s3.sh", "sh", "-c", 'echo "$OTTLA_TEST_S3_PORT"; cat']
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server:
        endpoint = f"http://127.0.0.1:{int(server.stdout.readline())}"
        yield {"endpoint": endpoint, "bucket": "ottla", "region": "us-east-1", "key": "test", "secret": "testsecret"}


@pytest.fixture(scope="module", params=["folder", "seaweedfs"])
def s3(request):
    with seaweedfs() if request.param == "seaweedfs" else contextlib.nullcontext() as server:
        yield server


@pytest.fixture(scope="module")
def engines(s3):
    """Each store gets new processes, because Spark keeps its first settings."""
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(Engine(name)) for name in ALL]


@pytest.fixture
def lake(s3):
    print()
    with Lake(s3) as lake:
        yield lake


def merges(lake, topic):
    return {each["sequence"] for each in lake.snapshots(topic) if each["operation"] == "replace"}


def test_an_evolved_and_merged_table(lake, engines):
    topics = [lake.create_orders(f"shop.{name}", name, TYPED, NO_LAG) for name in FORMATS]
    producer = lake.transactional("shop")

    def write(version, commits=True):
        transact(producer, lambda: [orders.write(producer, version, 4) for orders in topics], commits)

    # Each table gets merged files and small files of both versions.
    for version in (1, 2):
        before = [max(merges(lake, orders.topic), default=0) for orders in topics]
        while not all(max(merges(lake, orders.topic), default=0) > last for orders, last in zip(topics, before, strict=True)):
            assert topics[0].count < 20_000, "no files are merged"
            write(version)
        write(version, commits=False)
        write(version)
    write(1)
    for orders in topics:
        lake.compare(orders, engines, f"evolved {orders.topic.removeprefix('shop.')}", has_filters=orders is topics[0])


def test_brokers_are_killed_during_commits_and_merges(lake, engines):
    orders = lake.create_orders("shop.orders", "avro", TYPED, NO_LAG)
    producer, stop, version, merged = lake.transactional("shop"), threading.Event(), 1, set()
    # The serializers register both versions now, so that they need no broker later.
    transact(producer, lambda: [orders.write(producer, each, 1) for each in (1, 2)], commits=False)

    def keep_writing():
        for turn in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
            transact(producer, lambda: orders.write(producer, version, 4), commits=turn % 3 != 2)

    def wait_for_commit(is_wanted):
        """Returns as soon as a new snapshot is visible whose summary is wanted."""
        first = None

        def has_appeared():
            nonlocal first
            assert not writing.done(), writing.exception()
            # wait_for's pause would be longer than a merge.
            for _ in range(100):
                snapshots = lake.snapshots(orders.topic)
                merged.update(each["sequence"] for each in snapshots if each["operation"] == "replace")
                first = first or snapshots[-1:]
                if snapshots and snapshots[-1:] != first and is_wanted(snapshots):
                    return True
            return False

        wait_for("a commit", has_appeared)

    def is_merge_due(snapshots):
        appends = itertools.takewhile(lambda each: each["operation"] == "append", reversed(snapshots))
        return sum(int(each.get("added-data-files", 0)) for each in appends) >= MERGED_FILES - 1

    with ThreadPoolExecutor() as pool:
        writing = pool.submit(keep_writing)
        try:
            for kill in range(KILLS):
                version = 1 if kill < KILLS // 2 else 2
                writer = wait_for("a writer", lambda: lake.table(orders.topic).get("writer"))
                wait_for_commit(is_merge_due if kill % 2 else bool)
                lake.kill(writer)
                wait_for_commit(bool)
                lake.resume()
        finally:
            stop.set()
        writing.result()
    table = lake.compare(orders, engines, "killed")
    merged |= merges(lake, orders.topic)
    commits = lake.snapshots(orders.topic)[-1]["sequence"]
    print(f"{KILLS} writers were killed in {commits} commits with {len(merged)} merges; {orders.count - table['rows']} records were aborted")
    assert merged and table["rows"] < orders.count


def test_records_are_backfilled_from_tiered_storage(lake, engines):
    orders = lake.create_orders("shop.orders", "avro", "remote.storage.enable=true", "local.retention.ms=1", "retention.ms=-1")
    producer = lake.transactional("shop")
    for version, commits in [(1, True), (1, False), (2, True), (2, False), (1, True)]:
        transact(producer, lambda version=version: orders.write(producer, version, 200), commits)
    lake.wait_for_column(orders.topic, "local_start")
    lake.alter(orders.topic, TYPED)
    assert lake.compare(orders, engines, "backfilled", has_filters=False)["rows"] == 600
