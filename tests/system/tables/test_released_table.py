"""Query engines read a table that 0.4.0 began, with its first mapping and its shorter manifests, after this version continued it."""

import json

import pytest

from storage.test_released_data import TABLE_ROWS, append_row, unpacked
from support.paths import RELEASED_DATA
from support.waiting import wait_for
from tables.engines import FAST, Engine


@pytest.mark.slow
@pytest.mark.parametrize("engine_name", FAST)
def test_the_table_keeps_its_rows_and_its_form_until_it_is_rebuilt(engine_name):
    with unpacked(RELEASED_DATA / "b35c0d34.tar.gz") as cluster, Engine(engine_name) as engine:

        def describe():
            return json.loads(cluster.ottla("tables", "describe", "orders", "--json", check=False).stdout or "{}")

        def check(table, mapping, layout):
            assert (table["mapping"], table["layout"]) == (mapping, layout), table
            rows = engine.rows(table=table, way="path", login=None, s3=None)
            assert sorted((row["kafka_offset"], row["id"]) for row in rows) == [(number, number) for number in range(TABLE_ROWS + 1)]

        cluster.resume()
        wait_for("the claim", lambda: cluster.ottla("tier", "claim", "--yes", check=False).returncode == 0)
        append_row(cluster, TABLE_ROWS)
        continued = describe()
        check(continued, 1, "unpartitioned")

        def rebuilt():
            table = describe()
            return table.get("location") not in (None, continued["location"]) and table.get("rows") == TABLE_ROWS + 1 and table

        cluster.ottla("tables", "delete", "orders", "--yes")
        check(wait_for("a new table", rebuilt), 2, "daily")
