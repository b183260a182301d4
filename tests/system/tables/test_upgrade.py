"""Tables that 0.4.0 has written go on through a rolling upgrade, a rollback after crashes, and the new `metadata.version`."""

import os

import pytest
from confluent_kafka import Producer

from support.waiting import TIMEOUT, wait_for
from tables.documented_types import DocumentedTypes
from tables.engines import Engine
from tables.lake import TYPED, Lake

SHORT_LAG = "ottla.iceberg.target.lag.ms=50"


@pytest.mark.slow
@pytest.mark.release("OTTLA_0_4_BIN")
def test_tables_go_on_through_an_upgrade_and_a_rollback():
    old, new = os.environ["OTTLA_0_4_BIN"], os.environ["OTTLA_BIN"]
    # With the short delay, each version also deletes the files that it takes for unused.
    with Lake(settings={"ottla.tier.delete.delay.ms": 3000}, binary=old) as lake, Engine("duckdb") as duckdb, Engine("pyiceberg") as pyiceberg:
        print()
        producer = Producer(lake.client | {"enable.idempotence": True, "reconnect.backoff.max.ms": 500})
        topics = [lake.create_orders("shop.old", "avro", TYPED, SHORT_LAG)]
        lake.create_topic("shop.types", TYPED, SHORT_LAG)
        types = DocumentedTypes(lake.registry(), "shop.types", ["avro", "json", "protobuf"])

        def write(version):
            for orders in topics:
                orders.write(producer, version, 6)
            assert producer.flush(TIMEOUT) == 0

        def roll(binary, end):
            lake.binary = binary
            for node in lake.controllers + lake.brokers:
                write(1)
                end(node)
                lake.resume()
                write(2)
                for orders in topics:
                    lake.wait_for_table(orders.topic, orders.count)

        def last_merge():
            return max((each["sequence"] for each in lake.snapshots("shop.old") if each["operation"] == "replace"), default=0)

        def check(title):
            """Lets the running version merge files, and compares the rows. Returns what no version may change."""
            before = last_merge()
            wait_for("a merge", lambda: write(1) or last_merge() > before)
            locations = [lake.compare(orders, [duckdb, pyiceberg], title, has_filters=False, mapping=1)["location"] for orders in topics]
            types.write(producer)
            rows = duckdb.rows(**lake.query(lake.wait_for_ends(types.topic)))
            values = {str({name: value for name, value in row.items() if name not in ("kafka_offset", "kafka_timestamp")}) for row in rows}
            return locations[0], lake.column_types("shop.old"), lake.column_types(types.topic), values

        write(1)
        write(2)
        released = check("0.4.0")
        roll(new, lake.stop)
        topics.append(lake.create_orders("shop.unfinalized", "protobuf", TYPED, SHORT_LAG))
        write(1)
        write(2)
        assert check("upgraded") == released
        roll(old, lake.kill)
        assert check("rolled back") == released
        roll(new, lake.stop)
        lake.ottla("features", "upgrade")
        assert check("finalized") == released

        table = lake.table(types.topic)
        assert (table["mapping"], table["layout"]) == (1, "unpartitioned")
        assert ("old_mapping", "avro_time_millis") in [(each["kind"], each["column"]) for each in table["notices"]]
        lake.ottla("tables", "delete", types.topic, "--yes")
        wait_for("a new table", lambda: lake.table(types.topic).get("location") not in (None, table["location"]))
        rebuilt = lake.compare(types, [duckdb, pyiceberg], "rebuilt", has_filters=False)
        assert (rebuilt["mapping"], rebuilt["layout"], rebuilt["notices"]) == (2, "daily", [])
