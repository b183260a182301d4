"""A PostgreSQL server on loopback, and one Kafka Connect worker that copies it twice: as JSON by the manual's recipe, and as Avro."""

import contextlib
import decimal
import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from support import java
from support.paths import ROOT
from support.waiting import TIMEOUT, wait_for
from tables.lake import PASSWORD
from tables.reader import basic

HERE = Path(__file__).parent
TOPICS = {"JSON": "shop.public.orders", "Avro": "shop.avro.public.orders"}


def program(name):
    """Debian keeps the server's programs off the PATH."""
    return max(Path("/usr/lib/postgresql").glob(f"*/bin/{name}"), default=name)


class Database:
    def __init__(self, port):
        self.port = port

    def run(self, statements):
        address = f"postgresql://postgres:{PASSWORD}@127.0.0.1:{self.port}/postgres?client_encoding=UTF8"
        command = [program("psql"), "--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1", address]
        return subprocess.check_output(command, input=statements, encoding="utf-8", timeout=TIMEOUT)

    def rows(self, table):
        return json.loads(self.run(f"SELECT json_agg({table}) FROM {table}"), parse_float=decimal.Decimal)


@contextlib.contextmanager
def postgresql(port):
    java.install("require", "postgresql")
    with tempfile.TemporaryDirectory(prefix="ottla-postgresql-") as folder:
        # PostgreSQL refuses to run as root.
        options = {"cwd": folder, "user": "nobody" if os.geteuid() == 0 else None, "stdout": subprocess.DEVNULL}
        Path(folder, "password").write_text(PASSWORD)
        for path in (folder, f"{folder}/password") if options["user"] else ():
            shutil.chown(path, options["user"])
        login = ["--username=postgres", "--pwfile=password", "--auth=scram-sha-256"]
        subprocess.run([program("initdb"), "--no-sync", "--locale=C", "--encoding=UTF8", *login, "data"], check=True, **options)
        settings = ["--wal_level=logical", "--fsync=off", "--unix_socket_directories=", "--log_min_messages=fatal"]
        address = ["-h", "127.0.0.1", "-p", str(port)]
        with subprocess.Popen([program("postgres"), "-D", "data", *address, *settings], **options) as server:
            try:
                wait_for("PostgreSQL", lambda: subprocess.call([program("pg_isready"), "--quiet", *address]) == 0)
                yield Database(port)
            finally:
                server.send_signal(signal.SIGQUIT)


def jars():
    folder = java.FOLDER / "debezium"
    java.install("fetch_jars", HERE / "pom.xml", folder)
    return f"{folder}/libs/*"


def recipe():
    manual = (ROOT / "docs/latest-row-per-key.md").read_text()
    lines = re.search(r"## Copy a PostgreSQL table.*?```properties\n(.*?)```", manual, re.DOTALL)[1].splitlines()
    return dict(line.split("=", 1) for line in lines)


def connectors(lake, database):
    as_json = recipe() | {"database.port": database.port, "topic.creation.default.ottla.iceberg.target.lag.ms": 200}
    as_avro = as_json | {"name": "avro", "topic.prefix": "shop.avro", "slot.name": "avro", "publication.name": "avro"}
    as_avro |= {"topic.creation.default.ottla.iceberg.mode": "value_schema_id_prefix"}
    # The registry's broker is killed too.
    as_avro |= {"errors.retry.timeout": TIMEOUT * 1000, "errors.retry.delay.max.ms": 1000}
    for converter in ("key.converter", "value.converter"):
        as_avro |= {converter: "RegistryAvroConverter", f"{converter}.url": f"http://{lake.address(1)}"}
        as_avro |= {f"{converter}.authorization": basic({"login": ["admin", PASSWORD]})}
    return {"json": as_json, "avro": as_avro}


@contextlib.contextmanager
def kafka_connect(lake, database):
    class_path = f"{jars()}:{lake.root / 'classes'}"
    compiler = ["javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", class_path, "-d", lake.root / "classes"]
    subprocess.run([*compiler, HERE / "RegistryAvroConverter.java"], check=True)
    module = f'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="{PASSWORD}";'
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.jaas.config": module}
    worker = {
        "bootstrap.servers": lake.bootstrap,
        "listeners": f"http://127.0.0.1:{lake.reserve_port()}",
        "offset.storage.file.filename": lake.root / "connect.offsets",
        "plugin.discovery": "service_load",
        "key.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter": "org.apache.kafka.connect.json.JsonConverter",
    } | {client + key: value for client in ("", "producer.", "admin.") for key, value in login.items()}
    files = [lake.write_properties(name, settings) for name, settings in ({"worker": worker} | connectors(lake, database)).items()]
    command = [*java.JAVA, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", class_path]
    # It would report that Apicurio's own converters lack their libraries.
    command += ["-Dorg.slf4j.simpleLogger.log.org.apache.kafka.connect.runtime.isolation.PluginScanner=off"]
    with subprocess.Popen([*command, "org.apache.kafka.connect.cli.ConnectStandalone", *files]) as process:
        try:
            yield
        finally:
            process.kill()
