"""An exactly-once application moves money between Avro accounts, and all disks are deleted at random moments.

The application consumes `orders`. In one transaction it writes an order's two entries to `ledger`, the two new balances to the
compacted `accounts`, and its offset. SEED sets the random choices.
"""

import collections
import contextlib
import json
import multiprocessing
import os
import random
import shutil

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from support.waiting import TIMEOUT, wait_for
from tiering.tiered import TieringTest

ACCOUNTS, PARTITIONS, OPENING_BALANCE, ORDERS = 12, 4, 10_000, 5000
SETTINGS = {"ottla.tier.upload.interval.ms": 1500, "offsets.topic.num.partitions": 2, "transaction.state.log.num.partitions": 2}


def transfer_of(order):
    """The accounts of an order, each with the change to its balance."""
    choices = random.Random(order)
    (payer, payee), cents = choices.sample(range(ACCOUNTS), 2), choices.randint(1, 500)
    return [(payer, -cents), (payee, cents)]


def run_application(client, registry_url, balances, generation, progress):
    """Each generation has a schema of its own, so a schema id that was assigned twice would show."""
    fields = [{"name": name, "type": "long", "default": 0} for name in (f"generation_{generation}", "order", "account", "cents")]
    serialize = AvroSerializer(SchemaRegistryClient({"url": registry_url}), json.dumps({"type": "record", "name": "Entry", "fields": fields}))
    producer = Producer(client | {"transactional.id": "bank", "linger.ms": 0})
    producer.init_transactions(TIMEOUT)
    producer.list_topics(timeout=TIMEOUT)
    consumer = Consumer(client | {"group.id": "bank", "enable.auto.commit": False, "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    while True:
        if (message := consumer.poll(1)) is None or message.error():
            continue
        order = int(message.value())
        producer.begin_transaction()
        for account, change in transfer_of(order):
            balances[account] += change
            for topic, cents in (("ledger", change), ("accounts", balances[account])):
                entry = {f"generation_{generation}": generation, "order": order, "account": account, "cents": cents}
                value = serialize(entry, SerializationContext(topic, MessageField.VALUE))
                producer.produce(topic, value, str(account), partition=account % PARTITIONS)
        producer.send_offsets_to_transaction([TopicPartition("orders", 0, order + 1)], consumer.consumer_group_metadata(), TIMEOUT)
        producer.commit_transaction(TIMEOUT)
        progress.value = order + 1


class Bank(TieringTest):
    def decoded(self, cluster, topic):
        with SchemaRegistryClient({"url": f"http://{cluster.address(1)}"}) as registry:
            deserialize, context = AvroDeserializer(registry), SerializationContext(topic, MessageField.VALUE)
            # Aborted records must decode too.
            for value in cluster.values(topic, partitions=PARTITIONS, client={"isolation.level": "read_uncommitted"}):
                name, generation = next(iter(deserialize(value, context).items()))
                self.assertEqual(name, f"generation_{generation}")
            return [deserialize(value, context) for value in cluster.values(topic, partitions=PARTITIONS)]

    def audit(self, cluster):
        """Returns the balances and the group's offset, after checking that both topics have exactly the orders below that offset."""
        with contextlib.closing(Consumer(cluster.client | {"group.id": "bank"})) as consumer:
            done = max(consumer.committed([TopicPartition("orders", 0)], TIMEOUT)[0].offset, 0)
        ledger = [(entry["order"], entry["account"], entry["cents"]) for entry in self.decoded(cluster, "ledger")]
        self.assertCountEqual(ledger, [(order, *change) for order in range(done) for change in transfer_of(order)])
        opening = dict.fromkeys(range(ACCOUNTS), OPENING_BALANCE)
        expected = collections.Counter(opening)
        for _, account, cents in ledger:
            expected[account] += cents
        balances = opening | {entry["account"]: entry["cents"] for entry in self.decoded(cluster, "accounts")}
        self.assertEqual(balances, dict(expected))
        self.assertEqual(sum(balances.values()), ACCOUNTS * OPENING_BALANCE)
        return balances, done

    def run_until_disaster(self, cluster, balances, generation, choices):
        """Returns the number of orders that the application had committed."""
        processes = multiprocessing.get_context("spawn")
        progress = processes.Value("q", 0, lock=False)
        arguments = (cluster.client, f"http://{cluster.address(1)}", balances, generation, progress)
        application = processes.Process(target=run_application, args=arguments)
        application.start()
        try:
            wait_for("the first transaction", lambda: progress.value)
            self.wait_for_renewals(4)
            goal = progress.value + choices.randrange(30)
            wait_for("more transactions", lambda: progress.value >= min(goal, ORDERS))
            cluster.kill(*cluster.nodes)
        finally:
            application.kill()
            application.join()
        for node in cluster.nodes:
            shutil.rmtree(cluster.home(node))
        return progress.value

    def test_the_total_is_exact_after_a_restore(self):
        self.check_disasters(1)

    @pytest.mark.slow
    def test_the_total_is_exact_after_restores_of_restored_clusters(self):
        self.check_disasters(4)

    def check_disasters(self, count):
        seed = int(os.environ.get("SEED", random.randrange(1 << 30)))
        print(f"\nSEED={seed}")
        choices, cluster = random.Random(seed), self.cluster(SETTINGS, brokers=2)
        # The two topics upload at different intervals.
        for topic, partitions, configs in (
            ("orders", 1, []),
            ("ledger", PARTITIONS, []),
            ("accounts", PARTITIONS, ["cleanup.policy=compact", "max.compaction.lag.ms=500"]),
        ):
            configs = [f"--config={config}" for config in ("remote.storage.enable=true", *configs)]
            cluster.ottla("topics", "create", topic, "--partitions", partitions, "--replication-factor", 2, *configs)
        cluster.write("orders", *(b"%d" % order for order in range(ORDERS)))
        balances, done = dict.fromkeys(range(ACCOUNTS), OPENING_BALANCE), 0
        for generation in range(1, count + 1):
            (source,) = wait_for("a backup", lambda c=cluster: [row["backup"] for row in c.rows("tier", "backups") if row["this_cluster"]])
            committed = self.run_until_disaster(cluster, balances, generation, choices)
            cluster = self.cluster(SETTINGS, brokers=2)
            cluster.ottla("tier", "restore", "--from", source)
            cluster.ottla("schemas", "adopt")
            balances, restored = self.audit(cluster)
            self.assertGreaterEqual(restored, done)
            done = restored
            print(f"disaster {generation}: {restored} of {committed} transfers restored, total {sum(balances.values())}")
