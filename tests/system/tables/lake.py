"""A cluster with logins, ACLs and a store, and the comparison of its tables with its topics."""

import contextlib
import datetime
import json
import operator
from concurrent.futures import ThreadPoolExecutor

import requests
from confluent_kafka import KafkaException, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient

from support.waiting import TIMEOUT, wait_for
from tables.engines import OLD, EngineError
from tables.orders import Orders
from tables.reader import plain
from tiering.tiered import TieredCluster

PARTITIONS = 3
PASSWORD = "secret"
USERS = " ".join(f'user_{name}="{PASSWORD}"' for name in ("admin", "analyst", "guest"))
SETTINGS = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.plaintext.plain.sasl.jaas.config": f"org.apache.kafka.common.security.plain.PlainLoginModule required {USERS};",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin;User:ANONYMOUS",
    "default.replication.factor": 3,
    "remote.log.manager.task.interval.ms": 250,
    "ottla.tier.upload.interval.ms": 1000,
    "ottla.tier.min.free.disk.percent": 0,
    "log.retention.check.interval.ms": 500,
    "log.cleaner.backoff.ms": 500,
}
ADMIN = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": PASSWORD}
TYPED = "ottla.iceberg.mode=value_schema_id_prefix"
COMPARISONS = {"=": operator.eq, "<": operator.lt, ">=": operator.ge}
EPOCH = datetime.datetime.fromtimestamp(0, datetime.UTC)


class Lake(TieredCluster):
    """Three brokers. `s3` has the endpoint, bucket and credentials of a server. Without it, the store is a folder."""

    def __init__(self, s3=None, settings=None):
        super().__init__(settings=SETTINGS | (settings or {}))
        self.s3 = s3
        self.settings["ottla.tier.url"] = f"s3://{s3['bucket']}/{self.root.name}" if s3 else self.root / "store"
        if s3:
            keys = {"endpoint": "endpoint", "region": "region", "access.key.id": "key", "secret.access.key": "secret"}
            self.settings |= {f"ottla.tier.{key}": s3[name] for key, name in keys.items()}
        self.login = self.write_properties("admin", ADMIN)

    def launch(self):
        super().launch()
        self.wait_for_store()
        self.ottla("acls", "add", "--principal", "User:analyst", "--operation", "read", "--topic", "shop.", "--prefixed")

    def run(self, arguments, bootstrap, text=""):
        return super().run([*arguments, "--command-config", self.login] if bootstrap else arguments, bootstrap, text)

    def run_as(self, login, *arguments):
        return super().run([*arguments, "--command-config", login], self.bootstrap)

    @property
    def client(self):
        return super().client | ADMIN

    def create_orders(self, topic, format_name, *settings):
        self.create_topic(topic, *settings)
        return Orders(self.registry(), topic, format_name)

    def create_topic(self, topic, *settings):
        self.ottla("topics", "create", topic, "-p", PARTITIONS, *(f"--config={setting}" for setting in settings))

    def registry(self):
        urls = ",".join(f"http://{address}" for address in self.bootstrap.split(","))
        return SchemaRegistryClient({"url": urls, "basic.auth.user.info": f"admin:{PASSWORD}"})

    def transactional(self, name):
        producer = Producer(self.client | {"transactional.id": name, "linger.ms": 20, "reconnect.backoff.max.ms": 500})
        producer.init_transactions(TIMEOUT)
        producer.list_topics(timeout=TIMEOUT)
        return producer

    def catalog(self, path, user="admin", method="GET", broker=None, **options):
        address = self.address(broker) if broker else self.bootstrap.split(",")[0]
        return requests.request(method, f"http://{address}/iceberg/v1/{path}", auth=user and (user, PASSWORD), timeout=TIMEOUT, **options)

    def snapshots(self, topic):
        """The summaries of the table's snapshots, oldest first. The list is empty while the catalog has no such table."""
        response = self.catalog(f"namespaces/ottla/tables/{topic}")
        snapshots = response.json()["metadata"].get("snapshots", []) if response.ok else []
        return [{"sequence": each["sequence-number"], **each["summary"]} for each in sorted(snapshots, key=lambda each: each["sequence-number"])]

    def table(self, topic):
        return json.loads(self.ottla("tables", "describe", topic, "--json", check=False).stdout or "{}")

    def column_types(self, topic):
        """The type of each top-level column. A nested one is only `struct`, `list` or `map`."""
        metadata = self.catalog(f"namespaces/ottla/tables/{topic}").json()["metadata"]
        (schema,) = (each for each in metadata["schemas"] if each["schema-id"] == metadata["current-schema-id"])
        return {field["name"]: field["type"] if isinstance(field["type"], str) else field["type"]["type"] for field in schema["fields"]}

    def consumed_rows(self, orders):
        """The rows that the table must have: those of a `read_committed` consumer."""
        rows = []
        for record in self.committed_records(orders.topic, PARTITIONS):
            value = record.value()
            row = {
                "kafka_partition": record.partition(),
                "kafka_offset": record.offset(),
                "kafka_timestamp": EPOCH + datetime.timedelta(milliseconds=record.timestamp()[1]),
                "kafka_key": record.key(),
                "kafka_key_text": record.key(),
                "kafka_headers": [{"key": key, "value": text} for key, text in record.headers() or []],
            }
            if value is not None:
                row |= orders.columns.get(value) or {"kafka_value": value, "kafka_error": True}
            rows.append(row)
        return plain(rows)

    def wait_for_table(self, topic, rows):
        """Waits until the table has caught up on all brokers, and returns its description."""

        def caught_up():
            table = self.table(topic)
            if table.get("lag_offsets") != 0 or (table["rows"] or 0) < rows:
                return None
            loaded = (self.catalog(f"namespaces/ottla/tables/{topic}", broker=broker).json() for broker in self.brokers)
            return all(each.get("metadata-location") == table["metadata_location"] for each in loaded) and table

        return wait_for(f"{rows} rows in the table of {topic}", caught_up)

    def wait_for_ends(self, topic, partitions=PARTITIONS):
        """Waits until the table has processed the topic's last records, which need not add rows."""
        last = {str(record.partition()): record.offset() for record in self.committed_records(topic, partitions)}

        def has_passed():
            offsets = json.loads(self.catalog(f"namespaces/ottla/tables/{topic}").json()["metadata"]["properties"]["ottla.offsets"])
            return all(offsets["partitions"][partition]["next"] > offset for partition, offset in last.items())

        wait_for(f"the offsets {last} in the table of {topic}", has_passed, retry=(KeyError,))
        return self.wait_for_table(topic, 0)

    def query(self, table, way="catalog"):
        return {"table": table, "way": way, "login": ["analyst", PASSWORD], "s3": self.s3}

    def compare(self, orders, engines, title, has_filters=True):
        """Checks that the table has a row for each record."""
        expected = self.consumed_rows(orders)
        table = self.wait_for_table(orders.topic, len(expected))
        assert (table["rows"], table["error_rows"]) == (len(expected), sum("kafka_error" in row for row in expected))
        assert (table["problem"], table["differences"]) == (None, [])
        self.assert_rows(table, expected, engines, title, filters_for(expected) if has_filters else [])
        return table

    def assert_rows(self, table, expected, engines, title, filters=()):
        """Reads the table with each engine in both ways, and prints a line for each."""
        failures = []

        def check(engine):
            problems = {}
            for way in ("path", "catalog"):
                query = self.query(table, way)
                problems[way] = list(filter(None, (difference(engine, query, each, expected) for each in [None, *filters])))
            return problems

        passed = f"{len(expected)} rows" + f" and {len(filters)} filtered queries" * bool(filters) + " equal the consumer's"
        with ThreadPoolExecutor() as pool:
            for engine, ways in zip(engines, pool.map(check, engines), strict=True):
                for way, problems in ways.items():
                    print(f"{title:<17} {engine.name:<10} {'SeaweedFS' if self.s3 else 'folder':<9} {way:<7} {'FAILED' if problems else passed}")
                    failures += [f"{engine.name}, {way}, {problem}" for problem in problems[:3]]
        assert not failures, "\n".join(failures)


def transact(producer, write, commits=True):
    """Runs one transaction. It is aborted if it cannot be committed, as after the loss of a broker."""
    producer.begin_transaction()
    with contextlib.suppress(KafkaException):
        write()
        # An abort would otherwise discard the records in the client.
        producer.flush(TIMEOUT)
        if commits:
            producer.commit_transaction(TIMEOUT)
            return
    producer.abort_transaction(TIMEOUT)


def latest_of(rows):
    """The rows of the fully compacted topic, from those of all its orders."""
    last = {(row["kafka_partition"], row["kafka_key"]): row for row in rows}
    return [row for row in last.values() if "id" in row or "kafka_value" in row]


def filters_for(rows):
    """Filters on Kafka's columns, and on renamed, widened and added ones. Engines use the files' bounds for them."""
    middle = sorted(row["kafka_timestamp"] for row in rows)[len(rows) // 2]
    return [
        ["kafka_timestamp", ">=", middle],
        ["kafka_offset", "<", 12],
        ["kafka_error", "IS NOT", None],
        ["customer", "=", "Zoë 3"],
        ["units", "<", 25],
        ["units", ">=", 2**40],
        ["price", "<", 30.5],
        ["coupon", "IS", None],
        ["address.town", "=", "town 1"],
        ["address.zip", "IS NOT", None],
    ]


def matches(row, column, comparison, operand):
    value = row
    for name in column.split("."):
        value = value and value.get(name)
    if operand is None:
        return (value is None) == (comparison == "IS")
    return value is not None and COMPARISONS[comparison](value, operand)


def without_empty(value):
    """ClickHouse has no null list, map or struct, and returns an empty one."""
    if isinstance(value, dict):
        members = {name: without_empty(member) for name, member in value.items()}
        return {name: member for name, member in members.items() if member not in ([], {})}
    return [without_empty(item) for item in value] if isinstance(value, list) else value


def with_maps_as_lists(expected, found):
    """Polars has no maps, and returns lists of entries."""
    if isinstance(expected, dict) and isinstance(found, list):
        return [{"key": key, "value": value} for key, value in expected.items()]
    return expected


def difference(engine, query, condition, expected):
    """Describes the first difference between an engine's rows and the expected ones, or returns None."""
    try:
        found = engine.rows(**query, filter=condition)
    except EngineError as error:
        return f"filter {condition}: {error}"
    found = [row | {"kafka_error": True} if row.get("kafka_error") else row for row in found]
    expected = [row for row in expected if not condition or matches(row, *condition)]
    if engine.name == "chdb":
        found, expected = without_empty(found), without_empty(expected)
    if engine.name == "pyiceberg":
        # It returns a null list of structs as an empty one.
        found, expected = ([{"items": []} | row for row in rows] for rows in (found, expected))
    found, expected = (sorted(rows, key=operator.itemgetter("kafka_partition", "kafka_offset")) for rows in (found, expected))
    if engine.name == OLD and len(found) == len(expected):
        pairs = zip(expected, found, strict=True)
        expected = [{name: with_maps_as_lists(value, other.get(name)) for name, value in row.items()} for row, other in pairs]
    if found == expected:
        return None
    first = next(((one, other) for one, other in zip(found, expected, strict=False) if one != other), ({}, {}))
    names = [name for name in first[0] | first[1] if first[0].get(name) != first[1].get(name) or name == "kafka_offset"]
    first = [{name: row.get(name) for name in names} for row in first]
    return f"filter {condition}: {len(found)} rows for {len(expected)} records\n  row:    {first[0]}\n  record: {first[1]}"
