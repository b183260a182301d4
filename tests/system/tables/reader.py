"""Runs one engine in the engines' own Python environment: `reader.py ENGINE`.

Each line of its input is a query as JSON, and each line of its output has the rows or an error. A query has the `table`'s
description from `ottla tables describe`, the `way` (path or catalog), a `login`, the `s3` settings if the store is a server, and
optionally a `filter` as [column, operator, value].

Spark also takes `select`, a list of expressions. With `stream`, a folder, it continues a stream up to the table's end, and returns all
rows that the stream has ever read. With `entries`, pyiceberg returns the statuses of the manifests' entries.
"""

import base64
import datetime
import decimal
import json
import os
import sys
import traceback
from urllib.parse import urlsplit


def plain(value):
    """The JSON form in which rows are compared. Null members are left out, and ClickHouse does not tell bytes from text."""
    match value:
        case dict():
            return {plain(name): plain(member) for name, member in value.items() if member is not None}
        case list():
            return [plain(item) for item in value]
        case bytes() | bytearray():
            return value.decode("utf-8", "backslashreplace")
        case datetime.datetime() if value.tzinfo:
            return value.astimezone(datetime.UTC).replace(tzinfo=None).isoformat()
        case datetime.date() | datetime.time():
            return value.isoformat()
        case decimal.Decimal():
            return f"{value.normalize(decimal.Context(prec=100)):f}"
    return value


def where(query, timestamp):
    """The filter as SQL. `timestamp` is the engine's literal for a time in UTC."""
    if not query.get("filter"):
        return "true"
    column, operator, value = query["filter"]
    if column == "kafka_timestamp":
        return f"{column} {operator} {timestamp.format(value)}"
    return f"{column} {operator} {'NULL' if value is None else repr(value)}"


def basic(query):
    return "Basic " + base64.b64encode(":".join(query["login"]).encode()).decode()


def rows_of(arrow_table):
    return arrow_table.to_pylist(maps_as_pydicts="strict")


def pyiceberg(scan=None, path="location"):
    from pyiceberg.catalog.rest import RestCatalog
    from pyiceberg.table import StaticTable

    def read(query):
        table, s3, store = query["table"], query["s3"], {}
        if s3:
            store = {"s3.endpoint": s3["endpoint"], "s3.access-key-id": s3["key"], "s3.secret-access-key": s3["secret"], "s3.region": s3["region"]}
        if query["way"] == "path":
            opened = StaticTable.from_metadata(table[path], store)
        else:
            login = {"type": "basic", "basic": dict(zip(("username", "password"), query["login"], strict=True))}
            catalog = RestCatalog("lake", uri=table["catalog"], auth=login, **store)
            assert ("ottla", table["topic"]) in catalog.list_tables("ottla")
            opened = catalog.load_table(("ottla", table["topic"]))
        if query.get("entries"):
            return opened.inspect.entries()["status"].to_pylist()
        return scan(opened) if scan else rows_of(opened.scan(where(query, "'{}+00:00'")).to_arrow())

    return read


def old_polars():
    """Takes no filter. Without the override, Polars may leave the data files to pyiceberg, whose old version cannot open a directory."""
    import polars

    return pyiceberg(lambda table: polars.scan_iceberg(table, reader_override="native").collect().to_dicts(), "metadata_location")


def duckdb():
    import duckdb

    # Loading the extensions takes longer than a query. Without the cache, each query still reads the table's files.
    database = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
    database.sql("LOAD httpfs; LOAD avro; LOAD iceberg; SET enable_external_file_cache = false")

    def read(query):
        table, s3 = query["table"], query["s3"]
        with database.cursor() as db:
            db.sql("DETACH DATABASE IF EXISTS lake; DROP SECRET IF EXISTS store; DROP SECRET IF EXISTS login")
            if s3:
                db.sql(
                    f"CREATE SECRET store (TYPE s3, KEY_ID '{s3['key']}', SECRET '{s3['secret']}', REGION '{s3['region']}', "
                    f"ENDPOINT '{urlsplit(s3['endpoint']).netloc}', USE_SSL false, URL_STYLE 'path')"
                )
            source = f"iceberg_scan('{table['location']}')"
            if query["way"] == "catalog":
                headers = f"MAP {{'Authorization': '{basic(query)}'}}"
                db.sql(f"CREATE SECRET login (TYPE http, SCOPE '{table['catalog']}', EXTRA_HTTP_HEADERS {headers})")
                db.sql(f"ATTACH '' AS lake (TYPE iceberg, URI '{table['catalog']}', AUTHORIZATION_TYPE 'none', ACCESS_DELEGATION_MODE 'none')")
                source = f'lake.ottla."{table["topic"]}"'
            condition = where(query, "TIMESTAMPTZ '{}+00:00'")
            return rows_of(db.sql(f"SELECT * FROM {source} WHERE {condition}").to_arrow_table())

    return read


def chdb():
    import pyarrow
    from chdb.session import Session

    db = Session()
    db.query("SET allow_experimental_database_iceberg=1, session_timezone='UTC', max_threads=1, output_format_arrow_string_as_string=0")

    def read(query):
        table, s3 = query["table"], query["s3"]
        location = urlsplit(table["location"])
        keys = f", '{s3['key']}', '{s3['secret']}'" if s3 else ""
        if query["way"] == "catalog":
            store = f", storage_endpoint='{s3['endpoint']}/{location.netloc}'" if s3 else ""
            db.query("DROP DATABASE IF EXISTS lake")
            db.query(
                f"CREATE DATABASE lake ENGINE = DataLakeCatalog('{table['catalog']}/v1'{keys}) SETTINGS catalog_type='rest', "
                f"warehouse='ottla', vended_credentials=false, auth_header='Authorization: {basic(query)}'{store}"
            )
            source = f"lake.`ottla.{table['topic']}`"
        elif s3:
            source = f"icebergS3('{s3['endpoint']}/{location.netloc}{location.path}'{keys})"
        else:
            source = f"icebergLocal('{location.path}')"
        condition = where(query, "toDateTime64('{}', 6, 'UTC')")
        result = db.query(f"SELECT * FROM {source} WHERE {condition}", "ArrowStream").bytes()
        return rows_of(pyarrow.ipc.open_stream(result).read_all()) if result else []

    return read


def spark():
    from pyspark.sql import SparkSession

    settings = {
        "spark.driver.extraClassPath": os.environ["SPARK_JARS"],
        "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
        "spark.driver.host": "127.0.0.1",
        "spark.driver.bindAddress": "127.0.0.1",
        "spark.ui.enabled": "false",
        "spark.ui.showConsoleProgress": "false",
        "spark.sql.session.timeZone": "UTC",
        "spark.hadoop.fs.s3.impl": "org.apache.hadoop.fs.s3a.S3AFileSystem",
        # Without these two, a missing setting would make Hadoop look for Amazon's credentials and servers.
        "spark.hadoop.fs.s3a.aws.credentials.provider": "org.apache.hadoop.fs.s3a.SimpleAWSCredentialsProvider",
        "spark.hadoop.fs.s3a.endpoint": "http://127.0.0.1:1",
        "spark.hadoop.fs.s3a.path.style.access": "true",
    }
    db = SparkSession.builder.master("local[1]").config(map=settings).getOrCreate()
    catalogs = {}

    def stream(source, folder):
        sink = db.readStream.table(source).writeStream.trigger(availableNow=True)
        sink.start(f"{folder}/rows", "parquet", checkpointLocation=f"{folder}/checkpoint").awaitTermination()
        return db.read.parquet(f"{folder}/rows")

    def read(query):
        table, s3 = query["table"], query["s3"]
        if query["way"] == "path":
            if s3:
                hadoop = {"endpoint": s3["endpoint"], "endpoint.region": s3["region"], "access.key": s3["key"], "secret.key": s3["secret"]}
                # Iceberg copies them at its first read by path, so one process serves one store.
                for key, value in hadoop.items():
                    db.sparkContext._jsc.hadoopConfiguration().set(f"fs.s3a.{key}", value)
            frame = db.read.format("iceberg").load(table["metadata_location"])
        else:
            user, password = query["login"]
            lake = {"type": "rest", "uri": table["catalog"], "cache-enabled": "false", "rest.auth.type": "basic"}
            lake |= {"rest.auth.basic.username": user, "rest.auth.basic.password": password}
            if s3:
                lake |= {"s3.endpoint": s3["endpoint"], "s3.access-key-id": s3["key"], "s3.secret-access-key": s3["secret"]}
                lake |= {"s3.path-style-access": "true", "client.region": s3["region"]}
            # Spark reads a catalog's settings only once.
            name = catalogs.setdefault(json.dumps(lake), f"lake{len(catalogs)}")
            db.conf.set(f"spark.sql.catalog.{name}", "org.apache.iceberg.spark.SparkCatalog")
            for key, value in lake.items():
                db.conf.set(f"spark.sql.catalog.{name}.{key}", value)
            source = f"{name}.ottla.`{table['topic']}`"
            frame = stream(source, query["stream"]) if "stream" in query else db.table(source)
        frame = frame.where(where(query, "TIMESTAMP '{}'")).selectExpr(*query.get("select", ["*"]))
        return [row.asDict(recursive=True) for row in frame.collect()]

    return read


def main():
    # The engines print to standard output themselves.
    with os.fdopen(os.dup(1), "w") as responses:
        os.dup2(2, 1)
        read = {"pyiceberg": pyiceberg, "duckdb": duckdb, "chdb": chdb, "spark": spark, "old-polars": old_polars}[sys.argv[1]]()
        for line in sys.stdin:
            try:
                response = {"rows": plain(read(json.loads(line)))}
            except Exception:  # noqa: BLE001  # The test reports it, and continues with the other engines.
                response = {"error": traceback.format_exc(limit=-2)[:3000]}
            print(json.dumps(response), file=responses, flush=True)


if __name__ == "__main__":
    main()
