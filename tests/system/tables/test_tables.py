"""DuckDB and pyiceberg return a consumer's rows, and the catalog and the commands respect ACLs. The tests share a cluster."""

import json

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient

from support.waiting import TIMEOUT, wait_for
from tables.engines import FAST, Engine
from tables.lake import TYPED, Lake, transact
from tables.orders import FORMATS

SHORT_LAG = "ottla.iceberg.target.lag.ms=200"


class TestTables:
    @pytest.fixture(scope="class")
    @staticmethod
    def lake():
        with Lake() as lake:
            yield lake

    @staticmethod
    def create_with_rows(lake, topic):
        orders, producer = lake.create_orders(topic, "avro", TYPED, SHORT_LAG), Producer(lake.client)
        orders.write(producer, 1, 6)
        assert producer.flush(TIMEOUT) == 0
        return orders, producer, lake.wait_for_table(topic, 6)

    def test_engines_return_the_rows_of_a_consumer(self, lake):
        with Engine(FAST[0]) as duckdb, Engine(FAST[1]) as pyiceberg:
            topics = [lake.create_orders(f"shop.{name}", name, SHORT_LAG) for name in FORMATS]
            producer = lake.transactional("shop")

            def write(version, commits=True):
                transact(producer, lambda: [orders.write(producer, version, 20) for orders in topics], commits)

            write(1)
            write(1, commits=False)
            for orders in topics:
                lake.alter(orders.topic, TYPED)
            for orders in topics:
                lake.wait_for_table(orders.topic, 20)
            for version, commits in [(2, True), (2, False), (1, True)]:
                write(version, commits)
            for orders in topics:
                assert lake.compare(orders, [duckdb, pyiceberg], orders.topic, has_filters=orders is topics[0])["rows"] == 60

    def test_the_catalog_has_its_callers_permissions(self, lake):
        self.create_with_rows(lake, "private")
        tables, table = "namespaces/ottla/tables", "namespaces/ottla/tables/private"

        def error(*request, **options):
            response = lake.catalog(*request, **options)
            body = response.json()["error"]
            assert body["code"] == response.status_code
            return body["code"], body["type"], body["message"]

        assert error("config", user=None)[:2] == (401, "NotAuthorizedException")
        assert "issues no tokens" in lake.catalog("oauth/tokens", None, "POST").json()["error_description"]
        whole, current = (lake.catalog(f"{table}?snapshots={which}").json()["metadata"] for which in ("all", "refs"))
        assert whole != current == whole | {"snapshots": whole["snapshots"][-1:]}
        assert lake.catalog(tables, "guest").json() == {"identifiers": []}
        hidden, missing = error(table, "guest"), error(f"{tables}/missing", "guest")
        assert hidden == (404, "NoSuchTableException", missing[2].replace("missing", "private"))
        assert [lake.catalog(table, user, "HEAD").status_code for user in ("guest", "admin")] == [404, 204]

        lake.ottla("acls", "add", "--principal", "User:guest", "--operation", "describe", "--topic", "private")
        wait_for("the ACL", lambda: lake.catalog(tables, "guest").json() == {"identifiers": [{"namespace": ["ottla"], "name": "private"}]})
        assert error(table, "guest")[:2] == (403, "ForbiddenException")
        guest = lake.root / "guest.properties"
        guest.write_text(lake.login.read_text().replace("admin", "guest"))
        assert [row["topic"] for row in json.loads(lake.run_as(guest, "tables", "list", "--json").stdout)] == ["private"]
        assert lake.run_as(guest, "tables", "delete", "private", "--yes").returncode == 1
        rows = lake.root / "private.csv"
        rows.write_text("0,0\n")
        assert "delete" in lake.run_as(guest, "tables", "erase", "private", "--rows", str(rows), "--yes").stderr.lower()
        assert lake.table("private")["rows"] == 6

        assert error(table, method="DELETE")[:2] == error(tables, method="POST", json={"name": "new"})[:2] == (405, "UnsupportedOperationException")
        assert error("namespaces/other/tables")[:2] == (404, "NoSuchNamespaceException")
        assert error("namespaces/ottla/views")[:2] == (404, "NotFoundException")
        assert error(table, headers={"Origin": "http://pages.example"})[:2] == (403, "ForbiddenException")
        assert lake.catalog("namespaces").json() == {"namespaces": [["ottla"]]}
        assert lake.catalog("namespaces?parent=ottla").json() == {"namespaces": []}

    def test_missed_records_are_named_and_a_deleted_table_is_rebuilt(self, lake):
        orders, producer, first = self.create_with_rows(lake, "gaps")

        def reported(kind):
            report = json.loads(lake.ottla("doctor", "--json", "--interval=1", check=False).stdout)
            # A problem can appear between the doctor's two looks.
            assert [found for found in report["unchecked"] if "seen only once" not in found["reason"]] == []
            return [found["problem"] for found in report[kind] if (found["check"], found["subject"]) == ("table", "topic gaps")]

        assert reported("findings") == []
        lake.alter("gaps", "ottla.iceberg.mode=disabled")
        wait_for("the writer to stop", lambda: lake.table("gaps")["lag_offsets"] is None)
        orders.write(producer, 1, 6)
        assert producer.flush(TIMEOUT) == 0
        lake.ottla("topics", "delete-records", "gaps", "--partition", 1, "--before-offset", 4, "--yes")
        lake.alter("gaps", TYPED)
        (missed,) = lake.wait_for_table("gaps", 10)["differences"]
        assert [missed[key] for key in ("kind", "partition", "start_offset", "end_offset")] == ["missed", 1, 2, 4]
        assert "offsets 2 to 3 of partition 1" in wait_for("the warning", lambda: reported("findings"))[0]
        assert "could not be converted, 2 so far" in reported("notes")[0]

        assert "pass --yes" in lake.fails("tables", "delete", "gaps")
        lake.alter("gaps", "ottla.iceberg.mapping=1")
        wait_for("the notice", lambda: "needs_rebuild" in [notice["kind"] for notice in lake.table("gaps")["notices"]])
        assert "with its 10 rows. 2 rows will be lost" in lake.ottla("tables", "delete", "gaps", "--yes").stdout
        wait_for("a new table", lambda: lake.table("gaps").get("location") not in (None, first["location"]))
        rebuilt = lake.wait_for_table("gaps", 8)
        assert (rebuilt["rows"], rebuilt["differences"], first["mapping"], rebuilt["mapping"]) == (8, [], 2, 1)

    def test_no_client_deletes_a_topic_whose_kept_table_is_incomplete(self, lake):
        # The table waits for a schema, so it stays behind.
        lake.ottla("topics", "create", "kept", "--config=ottla.iceberg.mode=value_schema_latest", "--config=ottla.iceberg.delete=false")
        producer, admin = Producer(lake.client), AdminClient(lake.client)
        producer.produce("kept", b"last", partition=0)
        assert producer.flush(TIMEOUT) == 0
        wait_for("the writer to see the record", lambda: lake.table("kept").get("lag_offsets") == 1)
        with pytest.raises(KafkaException) as refusal:
            admin.delete_topics(["kept"])["kept"].result(TIMEOUT)
        assert refusal.value.args[0].code() == KafkaError.POLICY_VIOLATION
        assert "lacks offsets 0 to 0 of partition 0" in lake.fails("topics", "delete", "kept")
        lake.alter("kept", "ottla.iceberg.mode=key_value")
        lake.wait_for_table("kept", 1)
        admin.delete_topics(["kept"])["kept"].result(TIMEOUT)

    def test_retention_and_compaction_wait_for_a_stuck_table(self, lake):
        policies = {"expiring": ["retention.ms=1"], "compacted": ["cleanup.policy=compact", "segment.ms=1", "max.compaction.lag.ms=1"]}
        producer = Producer(lake.client)
        for name, policy in policies.items():
            # The table waits for a schema. The topic without one shows when cleanup has run.
            lake.create_topic(f"held.{name}", "ottla.iceberg.mode=value_schema_latest", *policy)
            lake.create_topic(f"free.{name}", *policy)
            for topic in [f"held.{name}"] * 5 + [f"free.{name}"] * 5:
                producer.produce(topic, b"value", b"key", partition=0)
                assert producer.flush(TIMEOUT) == 0
        for name in policies:
            wait_for("cleanup without a table", lambda name=name: len(lake.values(f"free.{name}")) < 5)
            assert len(lake.values(f"held.{name}")) == 5
            lake.alter(f"held.{name}", "ottla.iceberg.mode=key_value")
            assert lake.wait_for_table(f"held.{name}", 5)["differences"] == []
            wait_for("cleanup after the commit", lambda name=name: len(lake.values(f"held.{name}")) < 5)
