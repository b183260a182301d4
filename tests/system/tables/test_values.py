"""Five engines return the right values: for every type, for the latest rows, after an erasure, and for a copy of a PostgreSQL table.

The tests share the engines' processes. With `-n 0 -s`, they print what they have compared.
"""

import contextlib
import json
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from confluent_kafka import Producer

from support.waiting import TIMEOUT, poll, wait_for
from tables import debezium
from tables.debezium.shop import Shop
from tables.documented_types import UNFIT, DocumentedTypes
from tables.engines import ALL, HERE, OLD, VENV, Engine
from tables.lake import PARTITIONS, TYPED, Lake, difference, filters_for, latest_of, transact

pytestmark = pytest.mark.slow

NO_LAG = "ottla.iceberg.target.lag.ms=10"
# A table with this lag keeps 500 snapshots.
PAUSED_COMMITS = 300


@pytest.fixture(scope="module")
def engines():
    with contextlib.ExitStack() as stack:
        yield {name: stack.enter_context(Engine(name)) for name in (*ALL, OLD)}


@pytest.fixture
def lake():
    print()
    with Lake() as lake:
        yield lake


def commit(lake, orders, producer, *arguments, **options):
    """Writes orders, and waits for the next snapshot."""
    before = lake.snapshots(orders.topic)[-1:]
    orders.write(producer, *arguments, **options)
    assert producer.flush(TIMEOUT) == 0
    wait_for("a commit", lambda: lake.snapshots(orders.topic)[-1:] != before)


def count_merges(snapshots):
    return sum(each["operation"] == "replace" for each in snapshots)


def test_every_documented_type(lake, engines):
    lake.create_topic("shop.types", TYPED, NO_LAG)
    types = DocumentedTypes(lake.registry(), "shop.types")
    types.write(Producer(lake.client))
    table = lake.compare(types, engines.values(), f"{len(types.column_types)} columns", has_filters=False)
    assert {name: kind for name, kind in lake.column_types(types.topic).items() if not name.startswith("kafka_")} == types.column_types
    assert {(each["kind"], each["column"]) for each in table["notices"]} == {("null_column", f"unfit_{name}") for name in UNFIT}
    assert engines["pyiceberg"].rows(**lake.query(table), entries=True)

    # Spark answers these from the manifests. The text shows the sign of a zero.
    (row,) = engines["spark"].rows(**lake.query(table), select=["count(*)", "min(avro_zero)", "max(avro_decimal_64)"])
    print(f"Spark: {row}")
    assert list(map(str, row.values())) == ["4", "0.0", "3.5"]


def test_the_latest_rows_equal_a_consumers_map_of_keys(lake, engines):
    orders = lake.create_orders("shop.latest", "avro", TYPED, NO_LAG, "ottla.iceberg.rows=latest")
    producer, aborting = Producer(lake.client), lake.transactional("shop")
    for version in (1, 2):
        # Later rounds replace only some of these rows, so their file keeps its position deletes.
        commit(lake, orders, producer, version, 900 // version**2, keys=301)
        transact(aborting, lambda: orders.write(aborting, 1, 50, keys=301), commits=False)
        for turn in range(40):
            if turn == 20:
                writer = lake.table(orders.topic)["writer"]
                orders.write(producer, version, 7, keys=11)
                producer.flush(TIMEOUT)
                lake.kill(writer)
                lake.resume()
            commit(lake, orders, producer, version, 7, keys=11)
    commit(lake, orders, producer, 2, 20, keys=301)
    table, expected = lake.wait_for_ends(orders.topic), latest_of(lake.consumed_rows(orders))
    snapshots = lake.snapshots(orders.topic)
    deletes, merges = int(snapshots[-1]["total-position-deletes"]), count_merges(snapshots)
    print(f"{orders.count} records, 2 killed writers, {len(snapshots)} commits, {merges} merges, {deletes} position deletes")
    assert deletes and merges
    assert (table["rows"], table["problem"], table["differences"]) == (len(expected), None, [])
    lake.assert_rows(table, expected, [engines[name] for name in ALL], "latest", filters_for(expected))
    lake.assert_rows(table, expected, [engines[OLD]], "latest")


def test_a_spark_stream_resumes_after_many_commits_and_merges(lake, engines, tmp_path):
    orders, producer = lake.create_orders("shop.stream", "avro", TYPED, NO_LAG), Producer(lake.client)

    def run_stream(name):
        query = lake.query(lake.wait_for_table(orders.topic, orders.count)) | {"stream": str(tmp_path / name)}
        assert difference(engines["spark"], query, None, lake.consumed_rows(orders)) is None

    commit(lake, orders, producer, 2, 6)
    run_stream("paused")
    while len(snapshots := lake.snapshots(orders.topic)) < PAUSED_COMMITS:
        assert orders.count < 10 * PAUSED_COMMITS, "the snapshots expire"
        commit(lake, orders, producer, 2, 1)
    assert count_merges(snapshots)
    run_stream("paused")
    run_stream("new")
    print(f"after {len(snapshots)} commits with {count_merges(snapshots)} merges, a resumed and a new stream have all {orders.count} rows once")


def files_with(table, text):
    command = [VENV / "bin/python", HERE / "search_files.py", urlsplit(table["location"]).path, text]
    return list(map(Path, subprocess.check_output(command, text=True).splitlines()))


@pytest.mark.parametrize("rows", ["all", "latest"])
def test_an_erased_value_is_in_no_file(engines, rows):
    # It is short and sorts last, so the files' bounds quote all of it.
    secret = "zz-4111-1111"
    with Lake(settings={"ottla.tier.delete.delay.ms": 3000}) as lake:
        orders = lake.create_orders("shop.people", "json", TYPED, NO_LAG, f"ottla.iceberg.rows={rows}")
        producer = Producer(lake.client)
        for turn in range(45):
            commit(lake, orders, producer, 1 + turn // 40, 6, keys=1000)
            if turn % 7 == 0:
                value = next(iter(orders.columns)).replace(b"town 0", secret.encode())
                producer.produce(orders.topic, value, secret, partition=0, headers={"card": secret})
                producer.produce(orders.topic, value[:-1], f"malformed {turn}", partition=1)
        table = lake.wait_for_ends(orders.topic)
        kept = [row for row in lake.consumed_rows(orders) if secret not in json.dumps(row)]
        kept = latest_of(kept) if rows == "latest" else kept
        # A rebuild would now lose most rows.
        for partition in range(PARTITIONS):
            lake.ottla("topics", "delete-records", orders.topic, "--partition", partition, "--before-offset", 80, "--yes")
        before = files_with(table, secret)
        assert {".parquet", ".avro"} <= {path.suffix for path in before} and count_merges(lake.snapshots(orders.topic))

        selected = [row for row in engines["duckdb"].rows(**lake.query(table)) if secret in json.dumps(row)]
        positions = "".join(f"{row['kafka_partition']},{row['kafka_offset']}\n" for row in selected)
        erase = ("tables", "erase", orders.topic, "--rows", "-", "--yes", "--json")
        assert json.loads(lake.ottla(*erase, text=positions).stdout)["erased_rows"] == len(selected)
        assert poll(lambda: not files_with(table, secret)), files_with(table, secret)
        print(f"\n{len(selected)} rows were erased. The value was in {len(before)} files, and is in none")
        lake.ottla(*erase, text=positions)
        lake.assert_rows(lake.wait_for_table(orders.topic, len(kept)), kept, engines.values(), f"erased from {rows}")


def test_debezium_copies_a_postgresql_table(lake, engines):
    def compare(title, names):
        expected = shop.rows()
        for format_name, topic in debezium.TOPICS.items():

            def read(name, topic=topic):
                return shop.copied_rows(engines[name], lake.query(lake.wait_for_table(topic, 1)))

            poll(lambda: read("duckdb") == expected)
            for name in names:
                assert read(name) == expected, f"{format_name} in {name}"
            table = lake.table(topic)
            assert (table["error_rows"], table["problem"], table["differences"], table["notices"]) == (0, None, [], [])
            print(f"{title}, {format_name}: {len(expected)} rows of {len(shop.columns) + 1} columns equal PostgreSQL's in {', '.join(names)}")

    with debezium.postgresql(lake.reserve_port()) as database:
        shop = Shop(database)
        shop.change()
        with debezium.kafka_connect(lake, database):
            compare("the snapshot", ["duckdb"])
            for broker, step in zip(lake.brokers, (shop.change, shop.add_column, shop.drop_column), strict=True):
                step()
                for turn in range(10):
                    shop.change()
                    if turn == 5:
                        lake.kill(broker)
                lake.resume()
                compare(f"{step.__name__} and a kill of broker {broker}", ["duckdb"])
            shop.change()
            compare("the end", list(engines))
            for topic in debezium.TOPICS.values():
                rows = engines["duckdb"].rows(**lake.query(lake.table(topic)))
                assert [json.loads(row["kafka_key_text"]) for row in rows] == [{"id": row["after"]["id"]} for row in rows]
                # ClickHouse reads a struct's member in another way than the whole struct.
                query = lake.query(lake.table(topic)) | {"filter": ["after.id", "<", 100]}
                for name in ALL:
                    assert shop.copied_rows(engines[name], query) == [row for row in shop.rows() if row["id"] < 100], name
