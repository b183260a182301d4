"""The rows of what only Ottla's brokers do: searches, live records, the REST Proxy API, tables, tiering and mirror links."""

import json
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from ..compare.clusters import Ottla
from ..compare.keyed.runner import await_condition, start
from ..compare.runs import Figures
from . import orders
from .rows import Measure, row
from .target import RECORD_BYTES, Sample, Target, run_command

SEARCH = "/api/ottla.v1.Records/Search"
RECORDS = (100_000, 1_000_000)
# A link's second cluster. Its ports lie between those of the first.
STANDBY_ID, STANDBY_PORT_OFFSET = "c3RhbmRieS1vZi1zdXJ2ZQ", 5


def for_window(target: Target, step: Callable[[], float]) -> Sample:
    """Repeats a step, which returns its units."""

    def work() -> float:
        deadline, units = time.monotonic() + target.seconds, step()
        while time.monotonic() < deadline:
            units += step()
        return units

    return target.timed(work)


def search(target: Target, topic: str, text: str) -> float:
    """Searches the whole topic as the console does, and returns the number of records."""
    request, scanned = {"topic": topic, "filter": text, "decode": True}, 0
    while True:
        progress = json.loads(target.http(SEARCH, request).splitlines()[-1])["progress"]
        scanned += int(progress["scanned"])
        if progress["end"] == "ALL_SEARCHED":
            return scanned
        request["ranges"] = progress["remaining"]


@row("search-word", "a searched record of 200 MB", (4, 500), "partitions")
def search_word(target: Target, partitions: int) -> Measure:
    topic = target.filled(target.scaled(1_000_000), partitions)

    def measure() -> Sample:
        before = target.read_bytes()
        sample = target.timed(lambda: search(target, topic, "absent"))
        # Each broker has a replica of every partition.
        stored = sum(file.stat().st_size for file in target.cluster.folder.glob(f"data/broker-1/{topic}-*/*.log"))
        return replace(sample, note=f"{(target.read_bytes() - before) / stored:.1f} bytes read for each byte")

    return measure


def search_field(form: str, target: Target, size: int) -> Measure:
    topics = [orders.stored(target, target.scaled(size), each) for each in (form, "json")]

    def measure() -> Sample:
        own, plain = (for_window(target, partial(search, target, topic, orders.NO_MATCH)) for topic in topics)
        return own.beside("a JSON field", plain)

    return measure


@row("newest", "the console's 50 newest records", (100, 1000), "partitions")
def newest(target: Target, partitions: int) -> Measure:
    request = {"topic": target.filled(target.scaled(400) * partitions, partitions, 20), "decode": True}
    return partial(for_window, target, lambda: float(bool(target.http(SEARCH, request))))


@row("live", "a record that is written and streamed", (20, 2000), "partitions")
def live(target: Target, partitions: int) -> Measure:
    topic = target.topic(partitions)

    def measure() -> Sample:
        with target.open("/api/ottla.v1.Records/Fetch", {"topic": topic}) as stream:

            def write_and_read() -> float:
                # The other partitions stay idle. A partition's first record would also pay for its first sync.
                target.http(f"/topics/{topic}/partitions/0", {"records": [{"value": "AA=="}]})
                next(line for line in stream if b'"records"' in line)
                return 1

            write_and_read()
            return for_window(target, write_and_read)

    return measure


def rest_produce(form: str, target: Target, records: int) -> Measure:
    topic, body = target.topic(orders.PARTITIONS), target.cluster.folder / "body.json"
    schema = {"value_schema_id": orders.register(target, topic, form)} if form in orders.SCHEMAS else {}
    body.write_text(json.dumps(schema | {"records": [{"value": order} for order in orders.orders(records)]}))
    request: Figures = {"url": f"http://{target.address}/topics/{topic}", "body": body, "content_type": f"application/vnd.kafka.{form}.v2+json"}
    repeat = partial(target.repeat, topic=topic, partitions=orders.PARTITIONS, clients=8, records=records)
    return lambda: repeat("post", **request).beside("Kafka's protocol", repeat("produce"))


def rest_consume(form: str, target: Target, size: int) -> Measure:
    count = target.scaled(size)
    topic = orders.stored(target, count, form)

    def read() -> float:
        group = f"/consumers/{target.deployment.new_topic_name()}"
        target.http(group, {"name": "reader", "format": form, "auto.offset.reset": "earliest"})
        partitions = [{"topic": topic, "partition": partition} for partition in range(orders.PARTITIONS)]
        target.http(f"{group}/instances/reader/assignments", {"partitions": partitions})
        seen = 0
        while seen < count:
            seen += target.http(f"{group}/instances/reader/records").count(b'"offset"')
        return seen

    return partial(target.timed, read)


def until_metric(target: Target, change: list[object], series: str, goal: float, units: float) -> Sample:
    """Times a command, and the work that it starts until a metric has grown by `goal`."""
    before = target.metric(series)

    def work() -> float:
        run_command(target.ottla(*change), 1)
        await_condition(target.cluster, f"raise {series}", lambda: target.metric(series) - before >= goal)
        return units

    return target.timed(work)


def table(form: str, target: Target, size: int) -> Measure:
    count, mode = target.scaled(size), "value_schema_id_prefix" if form in orders.SCHEMAS else "json"

    def measure() -> Sample:
        topic = orders.stored(target, count, form)
        change = ["configs", "alter", "--topic", topic, "--set", f"ottla.iceberg.mode={mode}", "--set", "ottla.iceberg.target.lag.ms=1000"]
        return until_metric(target, [*change], f'ottla_table_rows{{topic="{topic}"}}', count, count)

    return measure


for name in orders.SCHEMAS:
    row(f"search-{name}", "a record in a search of one field", RECORDS, "records")(partial(search_field, name))
for name in ("json", *orders.SCHEMAS):
    row(f"rest-produce-{name}", "a record from eight clients", (50, 500), "records in a request")(partial(rest_produce, name))
    row(f"rest-consume-{name}", "a record", (50_000, 500_000), "records")(partial(rest_consume, name))
    row(f"table-{name}", "a record of a table's backfill", RECORDS, "records")(partial(table, name))


@row("tier-upload", "1 MB that is uploaded to a folder", (100, 1000), "MB")
def tier_upload(target: Target, size: int) -> Measure:
    megabytes = target.scaled(size)

    def measure() -> Sample:
        topic = target.filled(megabytes * 10**6 // RECORD_BYTES, config=f"segment.bytes={max(2**20, megabytes * 10**5)}")
        sealed = sum(file.stat().st_size for file in sorted(target.cluster.folder.glob(f"data/broker-1/{topic}-0/*.log"))[:-1])
        change = ["configs", "alter", "--topic", topic, "--set", "remote.storage.enable=true"]
        return until_metric(target, [*change], "ottla_tier_uploaded_bytes_total", sealed, sealed / 1e6)

    return measure


@row("mirror", "1 MB that one node copies, with its CPU time", (50, 500), "MB")
def mirror(source: Target, size: int) -> Measure:
    megabytes = source.scaled(size)
    topic = source.filled(megabytes * 10**6 // RECORD_BYTES, 50)

    def measure() -> Sample:
        folder, port = source.cluster.folder / source.deployment.new_topic_name(), source.cluster.base_port + STANDBY_PORT_OFFSET
        cluster = Ottla(folder, port, {}, source.program, brokers=1, controllers=0)
        cluster.cluster_id = STANDBY_ID
        standby = Target(replace(source.deployment, cluster=cluster), source.program, source.keyed_load, source.seconds, source.scale)

        def copy() -> float:
            run_command(standby.ottla("mirror", "create", "link", "--source-servers", source.address, "--topics", topic), 1)
            files = f"data/*/{topic}-*/*.log"
            await_condition(cluster, "copy", lambda: sum(file.stat().st_size for file in folder.glob(files)) >= megabytes * 1e6)
            return megabytes

        try:
            start(cluster)
            standby.topic()
            return standby.timed(copy)
        finally:
            cluster.kill()

    return measure
