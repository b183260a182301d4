"""Gives groups random histories in Kafka and then in Ottla, exports them, and lets Kafka load the result.

It also checks that a share group keeps its progress through a link and the import, and can be reset after the export.
SEED repeats a run.
"""

import contextlib
import os
import random
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from confluent_kafka import (
    Consumer,
    KafkaException,
    Producer,
    ShareConsumer,
    TopicPartition,
)
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

from migration.clients import share_start
from support import java
from support.site import Kafka, Site, retry_until, values
from support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, pytest.mark.kafka]

GROUPS = values("group-", 16)
STEPS = ("classic", "consumer", "mixed", "static", "share", "commit", "transaction", "delete")


class Imported(Site):
    def __init__(self, kafka: Kafka) -> None:
        super().__init__()
        self.kafka = kafka

    def format(self, cluster_id: str) -> None:
        self.ottla("import", "kafka", "--log-dirs", self.kafka.data, "--config", self.config)


def consumer(site: Site, group: str, settings: dict[str, Any] | None = None) -> contextlib.closing[Consumer]:
    return contextlib.closing(Consumer(site.client() | {"group.id": group, "enable.auto.commit": False} | (settings or {})))


def take_step(site: Site, group: str, step: str, rng: random.Random) -> None:
    """The coordinator rejects a step that does not fit the group's type or state, which is part of the history."""
    offsets = [TopicPartition("orders", 0, rng.randrange(10))]
    with contextlib.suppress(KafkaException), contextlib.ExitStack() as clients:
        members: list[Any] = []
        if step == "delete":
            site.admin.delete_consumer_groups([group])[group].result()
        elif step == "commit":
            clients.enter_context(consumer(site, group)).commit(offsets=offsets, asynchronous=False)
        elif step == "transaction":
            producer = Producer(site.client() | {"transactional.id": group})
            producer.init_transactions(TIMEOUT)
            producer.begin_transaction()
            metadata = clients.enter_context(consumer(site, group)).consumer_group_metadata()
            end = producer.abort_transaction
            with contextlib.suppress(KafkaException):
                producer.send_offsets_to_transaction(offsets, metadata, 10)
                end = rng.choice([producer.commit_transaction, end])
            end(TIMEOUT)
        elif step == "share":
            members.append(clients.enter_context(contextlib.closing(ShareConsumer(site.client() | {"group.id": group}))))
        elif step == "static":
            members.append(clients.enter_context(consumer(site, group, {"group.protocol": "consumer", "group.instance.id": "one"})))
        else:
            protocols = rng.sample(["classic", "consumer"], 2) if step == "mixed" else [step]
            members += [clients.enter_context(consumer(site, group, {"group.protocol": protocol})) for protocol in protocols]
        for member in members:
            member.subscribe(["orders" if step == "share" else rng.choice(["orders", "^ord.*"])])
            member.poll(1.5)


def run_histories(site: Site, seed: str, steps: int) -> None:
    def run(group: str) -> None:
        rng = random.Random(f"{seed} {group}")
        for step in rng.choices(STEPS, weights=[3, 3, 3, 1, 3, 3, 2, 6], k=steps):
            take_step(site, group, step, rng)

    with ThreadPoolExecutor(len(GROUPS)) as pool:
        list(pool.map(run, GROUPS))


def positions(site: Site) -> dict[str, int]:
    def read(group: str) -> int:
        with consumer(site, group) as client:
            return client.committed([TopicPartition("orders", 0)], TIMEOUT)[0].offset

    with ThreadPoolExecutor(len(GROUPS)) as pool:
        return dict(zip(GROUPS, pool.map(read, GROUPS), strict=True))


def work(site: Site, expected: range) -> None:
    """Checks which jobs the share group gets."""
    delivered: list[int] = []
    with contextlib.closing(ShareConsumer(site.client() | {"group.id": "workers"})) as worker:
        worker.subscribe(["jobs"])
        retry_until("jobs", lambda: delivered.extend(job.offset() for job in worker.poll(1)) or expected[-1] in delivered)
        worker.commit_sync()
    assert delivered == list(expected), delivered


def test_kafka_loads_the_exported_groups() -> None:
    seed = os.environ.get("SEED", str(random.randrange(10**6)))
    print(f"seed {seed}", flush=True)
    state_topic = {"num.partitions": 3, "replication.factor": 1, "min.isr": 1}
    with Kafka(java.broker_and_tools("4.4.0"), {f"share.coordinator.state.topic.{key}": value for key, value in state_topic.items()}) as kafka:
        for topic in ("orders", "jobs"):
            kafka.create(topic)
            kafka.produce(topic, values(topic, 10))
        earliest = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
        for altered in kafka.admin.incremental_alter_configs([ConfigResource("group", "workers", incremental_configs=[earliest])]).values():
            altered.result()
        Producer(kafka.client() | {"transactional.id": "first"}).init_transactions(TIMEOUT)
        work(kafka, range(10))
        with Site() as linked:
            linked.link(kafka)
            linked.mirror("promote")
            assert share_start(linked) == 10, "a share group without lag must be copied at the partition's end"
        kafka.produce("jobs", values("job", 10))
        run_histories(kafka, f"kafka {seed}", 3)
        kafka.stop()
        with Imported(kafka) as ottla:
            work(ottla, range(10, 20))
            ottla.produce("jobs", values("job", 10))
            run_histories(ottla, f"ottla {seed}", 10)
            expected = positions(ottla)
            ottla.stop()
            output = ottla.ottla("export", "kafka", "--ottla-dirs", ottla.data, "--log-dirs", kafka.data)
        assert "jobs:0 at 20" in output, output
        kafka.start()
        found = retry_until("Kafka to load the groups", lambda: positions(kafka))
        assert found == expected, f"Kafka has {found}, not {expected}"
        reset = ("--reset-offsets", "--group", "workers", "--topic", "jobs:0", "--to-offset", "20", "--execute")
        kafka.tool("org.apache.kafka.tools.consumer.group.ShareGroupCommand", "--bootstrap-server", kafka.address, *reset)
        work(kafka, range(20, 30))
    with_offsets = sum(offset >= 0 for offset in found.values())
    print(f"Kafka loaded {len(found)} histories, {with_offsets} with offsets; the share group got each of 30 jobs once")
