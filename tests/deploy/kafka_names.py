"""Gives Ottla and a real Kafka under the JMX exporter the same work, and compares their series."""

import json
import os
import re
import subprocess
import sys
from contextlib import closing, suppress
from pathlib import Path

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from real_kafka import RealKafka

import namespaces
from polling import PATIENCE, page, until

OTTLA_PORT, EXPORTER_PORT = 9092, 9404
SETTINGS = ["offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0"]
# kafka_exporter's series, Strimzi's spelling of three others, and those that need a remote storage plugin in Kafka.
NOT_COMPARED = re.compile(r"^(ottla_|kafka_(broker|topic|consumergroup))|_(raft|brokermetadata)metrics_|metrics_remote")
# The labels that docs/kafka-metric-names.md lists as absent.
ABSENT_LABELS = {
    "requests_total": {"version"},
    "socket_server_metrics": {"listener", "networkProcessor"},
    "uncleanable_partitions_count": {"logDirectory"},
}
# The series whose values the work determines.
SAME_VALUE = re.compile(
    r'topic="orders"|replicamanager_|kafkacontroller_\w+count|unclean\w+total|brokerstate|offlinelogdirectorycount'
    r'|failed\w+requests|offset_commit_count|errors_total.*"(MESSAGE_TOO_LARGE|INVALID_RECORD)"'
)

Series = tuple[str, frozenset[tuple[str, str]]]


def exporter_rules() -> str:
    """The usual convention: an MBean's domain, type and name make the series' name, and its other keys the labels."""
    rules = []
    for keys in (2, 1, 0):
        pairs = r", ([\w-]+)=([^,]+)" * keys
        labels = {f"${4 + 2 * key}": f"${5 + 2 * key}" for key in range(keys)}
        for ending, attribute, suffix, kind, more in [
            ("PerSec", "Count", "_total", "COUNTER", {}),
            ("", "Count", "_count", "COUNTER", {}),
            ("", "Value", "", "GAUGE", {}),
            ("", r"(\d+)thPercentile", "", "GAUGE", {"quantile": f"0.${4 + 2 * keys}"}),
        ]:
            pattern = rf"kafka\.([\w.]+)<type=(\w+), name=([\w-]+){ending}{pairs}><>{attribute}:"
            rules.append({"pattern": pattern, "name": f"kafka_$1_$2_$3{suffix}", "type": kind, "labels": labels | more})
    by_listener = {"listener": "$2", "networkProcessor": "$3"}
    for keys, labels in [(r", listener=(\w+), networkProcessor=(\d+)", by_listener), ("()()", {})]:
        for ending, kind in [("-total", "COUNTER"), ("", "GAUGE")]:
            pattern = rf"kafka\.server<type=([\w-]+){keys}><>([\w-]+{ending}):"
            rules.append({"pattern": pattern, "name": "kafka_server_$1_$4", "type": kind, "labels": labels})
    return json.dumps({"lowercaseOutputName": True, "rules": [rule | {"cache": True} for rule in rules]})


def work_on(bootstrap: str) -> None:
    config = {"bootstrap.servers": bootstrap, "log_level": 0}
    admin = AdminClient(config)
    strict = {"cleanup.policy": "compact", "max.message.bytes": "200"}
    for created in admin.create_topics([NewTopic("orders", 2, 1), NewTopic("strict", 1, 1, config=strict)]).values():
        created.result()
    producer = Producer(config)
    # The last two are rejected: one has no key, and one is too large.
    for topic, key, size in [("orders", b"k", 10)] * 5 + [("strict", None, 10), ("strict", b"k", 1000)]:
        producer.produce(topic, b"x" * size, key, partition=0)
        assert producer.flush(PATIENCE) == 0
    group = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    with closing(Consumer(config | group)) as consumer:
        consumer.subscribe(["orders"])
        assert len(consumer.consume(5, PATIENCE)) == 5
        consumer.commit(asynchronous=False)


def scrape(port: int) -> dict[Series, float]:
    samples = re.findall(r"^(\w+)(\{.*\})? (\S+)$", page("127.0.0.1", port, "/metrics", PATIENCE), re.MULTILINE)
    label = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')
    values = {(name, frozenset(label.findall(labels))): float(value) for name, labels, value in samples}
    assert values, f"port {port} has no series"
    assert len(values) == len(samples), f"port {port} repeats a series"
    return values


def text(series: Series) -> str:
    return series[0] + "{" + ",".join(f'{key}="{value}"' for key, value in sorted(series[1])) + "}"


def shape(series: Series) -> tuple[str, frozenset[str]]:
    name, labels = series
    absent = [keys for part, keys in ABSENT_LABELS.items() if part in name]
    return name, frozenset(key for key, _ in labels).difference(*absent)


def compared_series() -> dict[Series, float]:
    return {series: value for series, value in scrape(OTTLA_PORT).items() if not NOT_COMPARED.search(series[0])}


def differences(ottla: dict[Series, float], kafka: dict[Series, float]) -> list[str]:
    shapes = set(map(shape, kafka))
    return [
        f"{text(series)}: Ottla has {value}, and Kafka {kafka.get(series)}"
        for series, value in ottla.items()
        if shape(series) not in shapes or (SAME_VALUE.search(text(series)) and kafka.get(series) != value)
    ]


def run(work: Path) -> None:
    rules = work / "rules.yml"
    rules.write_text(exporter_rules())
    agent = f"-javaagent:{os.environ['JMX_EXPORTER']}=127.0.0.1:{EXPORTER_PORT}:{rules}"
    with closing(RealKafka(settings=SETTINGS, jvm=[agent, "-XX:TieredStopAtLevel=1"])) as broker:
        broker.start()
        work_on(broker.bootstrap)
        kafka = scrape(EXPORTER_PORT)

    settings = [f"--set={setting}" for setting in [*SETTINGS, "ottla.metrics.kafka.names.enable=true"]]
    command = [os.environ["OTTLA_BIN"], "dev", f"--port={OTTLA_PORT}", f"--data={work / 'ottla'}", *settings]
    subprocess.Popen(command, env={"OTTLA_LOG": "error"}, stdout=subprocess.DEVNULL)
    until("Ottla is ready", lambda: page("127.0.0.1", OTTLA_PORT, "/readyz"))
    work_on(f"127.0.0.1:{OTTLA_PORT}")
    # Timers set some gauges.
    with suppress(TimeoutError):
        until("the series agree", lambda: not differences(compared_series(), kafka))

    ottla = compared_series()
    names = {name for name, _ in ottla}
    missing = sorted({name for name, _ in kafka if name.startswith("kafka_")} - names)
    print(*(f"only in Kafka: {name}" for name in missing), sep="\n")
    assert not differences(ottla, kafka), "\n".join(differences(ottla, kafka))
    equal = sum(bool(SAME_VALUE.search(text(series))) for series in ottla)
    assert equal >= 45, f"only {equal} values were compared"
    print(f"kafka-names: {len(names)} names and {equal} values match Kafka's; {len(missing)} names are only in Kafka")


if __name__ == "__main__":
    sys.exit(run(folder) if (folder := namespaces.enter()) else namespaces.run_isolated(__file__, []))
