"""Writes and reads topics with librdkafka, so that the commands are checked by a client that shares no code with them."""

import contextlib
import json
import os
import shlex
import subprocess
import urllib.error
import urllib.request
from collections import defaultdict
from typing import NamedTuple

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from support.cluster import Cluster
from support.waiting import TIMEOUT


class Record(NamedTuple):
    key: bytes | None
    value: bytes | None
    timestamp: int
    headers: tuple
    partition: int
    offset: int

    @property
    def content(self):
        return self[:4]


def new_cluster(brokers=1, **settings):
    """An underscore in a key stands for a dot."""
    replicas = {"offsets.topic.replication.factor": brokers, "transaction.state.log.replication.factor": brokers}
    defaults = {"transaction.state.log.min.isr": 1, "group.initial.rebalance.delay.ms": 0, "ottla.console.access": "full"}
    return Cluster(brokers=brokers, settings=replicas | defaults | {key.replace("_", "."): value for key, value in settings.items()})


def ottla(cluster, line, **options):
    return cluster.ottla(*shlex.split(line), **options)


def refusal(cluster, line):
    result = ottla(cluster, line, check=False)
    assert result.returncode == 1, result.stdout + result.stderr
    return result.stderr


def json_lines(cluster, line):
    return [json.loads(text) for text in ottla(cluster, f"{line} --output json").stdout.splitlines()]


@contextlib.contextmanager
def running(cluster, line):
    """A command in the background, which is killed at the end of the block."""
    environment, pipe = os.environ | {"OTTLA_BOOTSTRAP_SERVER": cluster.bootstrap}, subprocess.PIPE
    with subprocess.Popen([cluster.binary, *shlex.split(line)], env=environment, stdout=pipe, stderr=pipe, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def post(cluster, path, body):
    headers = {"Content-Type": "application/json", "Ottla-Console": "1"}
    request = urllib.request.Request(f"http://{cluster.address(1)}{path}", json.dumps(body).encode(), headers)
    return urllib.request.urlopen(request, timeout=TIMEOUT)


def call(cluster, method, **request):
    """The responses of a call as the console makes it, or its error."""
    try:
        with post(cluster, f"/api/ottla.v1.Records/{method}", request) as response:
            return [json.loads(line) for line in response]
    except urllib.error.HTTPError as error:
        return error.read().decode()


def producer(cluster, **settings):
    return Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True} | {k.replace("_", "."): v for k, v in settings.items()})


def write(cluster, topic, records, **settings):
    """Each record is the keyword arguments of `Producer.produce`."""
    writer, errors = producer(cluster, queue_buffering_max_messages=1_000_000, **settings), []
    for record in records:
        writer.produce(topic, on_delivery=lambda error, _: error and errors.append(error), **record)
    assert (writer.flush(TIMEOUT), errors) == (0, [])


@contextlib.contextmanager
def consumer(cluster, group="model", **settings):
    defaults = {"bootstrap.servers": cluster.bootstrap, "group.id": group, "enable.auto.commit": False, "fetch.wait.max.ms": 10}
    with contextlib.closing(Consumer(defaults | {key.replace("_", "."): value for key, value in settings.items()})) as client:
        yield client


def partitions(client, topic):
    return sorted(client.list_topics(topic, TIMEOUT).topics[topic].partitions)


def read(cluster, topic, group=None, isolation="read_uncommitted"):
    """The records by partition and offset. With a group, those from its committed offsets on."""
    with consumer(cluster, group or "model", enable_partition_eof=True, isolation_level=isolation, auto_offset_reset="error") as client:
        unfinished, records = set(partitions(client, topic)), []
        client.assign([TopicPartition(topic, index) if group else TopicPartition(topic, index, OFFSET_BEGINNING) for index in unfinished])
        while unfinished:
            message = client.poll(TIMEOUT)
            if message.error():
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                unfinished.discard(message.partition())
            else:
                headers = tuple(message.headers() or ())
                records.append(Record(message.key(), message.value(), message.timestamp()[1], headers, message.partition(), message.offset()))
    return sorted(records, key=lambda record: (record.partition, record.offset))


def histories(records):
    """Each key's records in order. A key must be in one partition."""
    by_key, places = defaultdict(list), {}
    for record in records:
        assert places.setdefault(record.key, record.partition) == record.partition, record
        by_key[record.key].append(record.content)
    return by_key
