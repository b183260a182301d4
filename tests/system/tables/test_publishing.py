"""Tables are published to Iceberg's own REST catalog server. The tests share a cluster and a catalog."""

import json
from pathlib import Path

import pytest
from confluent_kafka import Producer

from support.waiting import TIMEOUT, wait_for
from tables.engines import ALL, Engine
from tables.lake import TYPED, Lake, difference
from tables.rest_catalog import MARKER, rest_catalog

pytestmark = pytest.mark.slow

NO_HISTORY = "ottla.iceberg.snapshot.lifetime.ms=0"


def path_of(url):
    return Path(url.removeprefix("file://"))


class PublishingLake(Lake):
    def __init__(self, external, s3=None):
        super().__init__(s3)
        self.external = external
        self.settings |= external.settings | {"ottla.tier.delete.delay.ms": 3000}

    def create_table(self, topic, *settings):
        return self.create_orders(topic, "avro", TYPED, "ottla.iceberg.target.lag.ms=200", *settings)

    def add(self, orders, *versions):
        """Writes six records of each version, and waits for the table."""
        producer = Producer(self.client)
        for version in versions:
            orders.write(producer, version, 6)
        assert producer.flush(TIMEOUT) == 0
        return self.wait_for_table(orders.topic, orders.count)

    def publication(self, topic):
        publication = self.table(topic).get("publication") or {}
        assert MARKER not in str(publication)
        return publication

    def wait_for_copy(self, topic):
        wait_for(f"the copy of {topic}", lambda: self.publication(topic).get("is_current"))
        return self.external.metadata(topic.replace(".", "_"))

    def wait_for_failure(self, topic, text):
        wait_for(f"a problem with {text!r}", lambda: text in (self.publication(topic).get("problem") or ""))

    def check_copy(self, engine, topic, expected):
        table = self.table(topic) | {"topic": topic.replace(".", "_"), "catalog": self.external.upstream}
        found = difference(engine, {"table": table, "way": "catalog", "login": ["any", "any"], "s3": self.s3}, None, expected)
        assert found is None, found


class TestPublishing:
    @pytest.fixture(scope="class")
    @staticmethod
    def lake(tmp_path_factory):
        with rest_catalog(tmp_path_factory.mktemp("catalog")) as external, PublishingLake(external) as lake:
            yield lake

    @pytest.fixture(scope="class")
    @staticmethod
    def duckdb():
        with Engine("duckdb") as engine:
            yield engine

    def test_all_engines_read_the_copy_after_a_skipped_schema(self, lake):
        orders = lake.create_table("shop.eu.orders", NO_HISTORY)
        lake.wait_for_copy(orders.topic)
        with lake.external.failing():
            for version in (1, 2, 1):
                table = lake.add(orders, version)
        copy, original = lake.wait_for_copy(orders.topic), json.loads(path_of(table["metadata_location"]).read_text())
        assert lake.publication(orders.topic)["name"] == "ottla.shop_eu_orders"
        assert copy["current-schema-id"] == original["current-schema-id"] == 2
        assert not [name for name in copy["properties"] if name.startswith("ottla.")]
        for name in ALL:
            with Engine(name) as engine:
                lake.check_copy(engine, orders.topic, lake.consumed_rows(orders))

    def test_a_column_comment_shifts_the_schema_ids_and_the_catalog_keeps_few_files(self, lake, duckdb):
        orders = lake.create_table("comments")
        table = lake.add(orders, 1)
        schema = lake.wait_for_copy("comments")["schemas"][-1]
        schema["fields"][0]["doc"] = "a comment"
        updates = [{"action": "add-schema", "schema": schema}, {"action": "set-current-schema", "schema-id": -1}]
        assert lake.external.ask("POST", "namespaces/ottla/tables/comments", json={"requirements": [], "updates": updates}).ok
        for _ in range(11):
            lake.add(orders, 2)
            copy = lake.wait_for_copy("comments")
        assert copy["current-schema-id"] == copy["snapshots"][-1]["schema-id"] == 3
        assert len(copy["snapshots"]) == len(lake.snapshots("comments"))
        assert len(list(path_of(table["location"]).glob("catalog/*.metadata.json"))) == 11
        lake.check_copy(duckdb, "comments", lake.consumed_rows(orders))

    def test_the_copy_stays_readable_in_an_outage_until_rows_are_erased(self, lake, duckdb):
        orders = lake.create_table("outage", NO_HISTORY)
        writer = lake.add(orders, 1, 2)["writer"]
        pinned, before = path_of(lake.wait_for_copy("outage")["snapshots"][-1]["manifest-list"]), lake.consumed_rows(orders)
        with lake.external.failing():
            lake.stop(writer)
            lake.resume()
            later = json.loads(path_of(lake.add(orders, 1)["metadata_location"]).read_text())["snapshots"][-1]["manifest-list"]
            lake.add(orders, 2)
            assert lake.add(orders, 2)["problem"] is None
            wait_for("the sweep", lambda: not path_of(later).exists())
            lake.wait_for_failure("outage", "status 503")
            lake.check_copy(duckdb, "outage", before)
            erase = ("tables", "erase", "outage", "--rows", "-", "--yes")
            result = lake.ottla(*erase, text="0,0\n", check=False)
            assert result.returncode == 1 and "The catalog cannot show" in result.stderr, result.stderr
            wait_for("the deletion of the published snapshot", lambda: not pinned.exists())
        lake.wait_for_copy("outage")
        lake.ottla(*erase, text="0,0\n")
        lake.check_copy(duckdb, "outage", [row for row in lake.consumed_rows(orders) if row["kafka_partition"] or row["kafka_offset"]])

    def test_a_rebuilt_table_replaces_its_purged_predecessor(self, lake, duckdb):
        orders = lake.create_table("rebuilt")
        old = path_of(lake.add(orders, 1, 2)["location"])
        lake.wait_for_copy("rebuilt")
        with lake.external.failing():
            lake.ottla("tables", "delete", "rebuilt", "--yes")
            wait_for("the purge", lambda: not list(old.glob("*/[!.]*")))
        new = lake.add(orders, 1)["location"]
        assert lake.wait_for_copy("rebuilt")["location"] == new
        for file in path_of(new).glob("catalog/*.metadata.json"):
            file.unlink()
        lake.add(orders, 1)
        lake.wait_for_copy("rebuilt")
        lake.check_copy(duckdb, "rebuilt", lake.consumed_rows(orders))

    def test_only_deleted_tables_of_the_cluster_are_dropped(self, lake):
        for topic, deletes in [("kept", "false"), ("again", "true"), ("removed", "true")]:
            lake.add(lake.create_table(topic, f"ottla.iceberg.delete={deletes}"), 1)
            lake.wait_for_copy(topic)
        schema = {"type": "struct", "fields": [{"id": 1, "name": "id", "type": "int", "required": False}]}
        assert lake.external.ask("POST", "namespaces/ottla/tables", json={"name": "foreign", "schema": schema}).ok
        before = [lake.external.metadata(name) for name in ("foreign", "kept")]
        for topic in ("kept", "again"):
            lake.ottla("topics", "delete", topic)
        lake.alter("removed", "ottla.iceberg.mode=disabled")
        lake.ottla("tables", "delete", "removed", "--yes")
        wait_for("the drop", lambda: "removed" not in lake.external.names())
        for topic in ("foreign", "kept"):
            lake.create_table(topic)
            lake.wait_for_failure(topic, "another table")
        assert [lake.external.metadata(name) for name in ("foreign", "kept")] == before
        assert lake.external.ask("DELETE", "namespaces/ottla/tables/foreign").ok
        assert "again" in lake.external.names()
        lake.create_table("again")
        for topic in ("foreign", "again"):
            assert lake.wait_for_copy(topic)["location"] == lake.table(topic)["location"]

    def test_a_catalog_that_cannot_register_tables_is_named(self, lake):
        # A new token makes the brokers read the configuration again.
        lake.external.config = {"endpoints": ["GET /v1/{prefix}/namespaces/{namespace}/tables/{table}"]}
        lake.external.token += "-limited"
        lake.create_table("unregistered")
        lake.wait_for_failure("unregistered", "no endpoint for registering")
        lake.external.config["endpoints"].append("POST /v1/{prefix}/namespaces/{namespace}/register")
        lake.external.token += "-complete"
        lake.wait_for_copy("unregistered")

    def test_credentials_are_renewed_and_never_shown_or_redirected(self, lake):
        orders, external = lake.create_table("logins"), lake.external
        lake.wait_for_copy("logins")
        external.token += "-renewed"
        lake.add(orders, 1)
        lake.wait_for_copy("logins")
        with external.failing(307):
            lake.add(orders, 1)
            lake.wait_for_failure("logins", "status 307")
            external.credentials.write_text(f"client.id=ottla\nclient.secret={MARKER}-wrong\n")
            external.token += "-again"
        lake.wait_for_failure("logins", "status 400 and no token")
        external.credentials.write_text(f"{MARKER}\n")
        lake.wait_for_failure("logins", "needs either the lines")
        external.credentials.write_text(f"token={external.token}\n")
        lake.wait_for_copy("logins")
        assert not [path for path in external.paths if "elsewhere" in path]
        assert not [node for node in lake.nodes if MARKER in lake.log(node)]
