"""A table is published to Nessie through its whole life. With `-n 0 -s`, the test prints a line for each query."""

import contextlib
import re
import subprocess
from pathlib import Path

import pytest

from support.waiting import wait_for
from tables import test_publishing
from tables.engines import FAST, Engine
from tables.lake import difference
from tables.nessie import VERSION, nessie
from tables.test_engines import seaweedfs

pytestmark = pytest.mark.slow


def stored_keys(s3: dict[str, str], location: str) -> list[str]:
    prefix = location.removeprefix(f"s3://{s3['bucket']}/")
    login = ["--user", f"{s3['key']}:{s3['secret']}", "--aws-sigv4", f"aws:amz:{s3['region']}:s3", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    url = f"{s3['endpoint']}/{s3['bucket']}?list-type=2&prefix={prefix.replace('/', '%2F')}"
    listing = subprocess.run(["curl", "--silent", "--fail", *login, url], capture_output=True, text=True, check=True)
    return re.findall("<Key>([^<]*)</Key>", listing.stdout)


def test_the_copy_follows_commits_an_expiry_an_erasure_and_a_rebuild(tmp_path: Path) -> None:
    with contextlib.ExitStack() as stack:
        s3 = stack.enter_context(seaweedfs())
        catalog = stack.enter_context(nessie(tmp_path, s3))
        lake = stack.enter_context(test_publishing.PublishingLake(catalog, s3))
        engines = [stack.enter_context(Engine(name)) for name in FAST]
        orders, erased = lake.create_table("orders"), set[tuple[int, int]]()

        # It looks for the newest version among all files in metadata/, where Nessie writes too.
        clickhouse = stack.enter_context(Engine("chdb"))

        def check(stage: str) -> None:
            expected = [row for row in lake.consumed_rows(orders) if (row["kafka_partition"], row["kafka_offset"]) not in erased]
            wait_for("the table's rows", lambda: lake.table("orders").get("rows") == len(expected))
            lake.wait_for_copy("orders")
            for engine in engines:
                lake.check_copy(engine, "orders", expected)
                print(f"Nessie {VERSION}, {stage}, {engine.name}: {len(expected)} rows equal the consumer's")
            assert difference(clickhouse, lake.query(lake.table("orders"), "path"), None, expected) is None

        lake.add(orders, 1)
        lake.wait_for_copy("orders")
        lake.add(orders, 2)
        check("registration and a new schema")
        for version in (1, 2, 1):
            lake.add(orders, version)
            lake.wait_for_copy("orders")
        check("commits")

        lake.alter("orders", test_publishing.NO_HISTORY)
        for _ in range(10):
            lake.add(orders, 2)
            lake.wait_for_copy("orders")
        assert len(lake.snapshots("orders")) == 1
        check("expiry")

        erased |= {(0, 0), (1, 2)}
        lake.ottla("tables", "erase", "orders", "--rows", "-", "--yes", text="0,0\n1,2\n")
        location = lake.table("orders")["location"]
        wait_for("the sweep", lambda: sum(key.endswith(".list.avro") for key in stored_keys(s3, location)) == 1)
        check("erasure")
        # Nessie has written more than 15 files.
        assert 0 < sum("/metadata/00000-" in key for key in stored_keys(s3, location)) <= 12

        lake.ottla("tables", "delete", "orders", "--yes")
        wait_for("the new table", lambda: (catalog.metadata("orders") or {}).get("location", location) != location)
        check("rebuild")

        # Nessie has to keep the ids of schemas that no snapshot has used.
        skipping = lake.create_table("skipping")
        lake.wait_for_copy("skipping")
        lake.add(skipping, 1, 2, 1)
        lake.wait_for_copy("skipping")
        lake.check_copy(engines[0], "skipping", lake.consumed_rows(skipping))
