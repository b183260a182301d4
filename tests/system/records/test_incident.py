"""One incident under live traffic, handled with the command line alone. `run.sh -n 0 -s records/test_incident.py` prints it."""

import collections
import contextlib
import itertools
import json
import re
import struct
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from records.model import consumer, histories, new_cluster, ottla, post, producer, read
from support.waiting import TIMEOUT, wait_for

SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": "order", "type": "long"}]}
HOT_KEY = b"customer-17"
WANTED = 4711


def avro(schema_id, order):
    number, body = order << 1, b""
    while number > 127:
        number, body = number >> 7, body + bytes([number & 127 | 128])
    return struct.pack(">bi", 0, schema_id) + body + bytes([number])


class Shop:
    """Two producers and the group `billing`, with the model: what was acknowledged, and what the group has received."""

    def __init__(self, cluster):
        self.cluster, self.written, self.received = cluster, collections.defaultdict(list), collections.Counter()
        self.stop_writing, self.stop_reading = threading.Event(), threading.Event()
        with post(cluster, "/subjects/orders-value/versions", {"schema": json.dumps(SCHEMA)}) as response:
            self.schema_id = json.load(response)["id"]

    def write(self):
        web, importer = (producer(self.cluster, client_id=name, linger_ms=0) for name in ("web-shop", "nightly-import"))
        for step in itertools.count():
            order = WANTED - 20 + step
            key, text = f"customer-{100 + order % 50}".encode(), json.dumps({"order": order})
            self.send(web, key, [avro(self.schema_id, order)])
            for topic in ("payments", "shipments"):
                web.produce(topic, text, key)
                assert web.flush(TIMEOUT) == 0
            self.send(importer, HOT_KEY, [avro(self.schema_id, 1_000_000 + 20 * step + n) for n in range(20)])
            if self.stop_writing.is_set():
                return

    def send(self, writer, key, values):
        for value in values:
            writer.produce("orders", value, key, on_delivery=lambda error, sent: error or self.written[key].append(sent.value()))
        assert writer.flush(TIMEOUT) == 0

    def bill(self):
        settings = {"enable_auto_commit": True, "auto_commit_interval_ms": 100, "heartbeat_interval_ms": 200, "auto_offset_reset": "earliest"}
        with consumer(self.cluster, "billing", client_id="billing", **settings) as client:
            client.subscribe(["orders"])
            while not self.stop_reading.is_set():
                self.received.update(record.value() for record in client.consume(500, 0.05) if not record.error())

    def values(self):
        return [value for history in list(self.written.values()) for value in history]


@pytest.mark.slow
def test_an_incident_is_handled_with_one_tool():
    with new_cluster(brokers=3) as cluster, ThreadPoolExecutor() as pool, contextlib.ExitStack() as cleanup:

        def show(line):
            result = ottla(cluster, line)
            print(f"$ ottla {line}\n{result.stdout}{result.stderr}")
            return result.stdout + result.stderr

        for topic in ("orders", "payments", "shipments"):
            ottla(cluster, f"topics create {topic} --partitions 3")
        shop = Shop(cluster)
        cleanup.callback(shop.stop_writing.set)
        cleanup.callback(shop.stop_reading.set)
        writing, billing = pool.submit(shop.write), pool.submit(shop.bill)
        wait_for("traffic", lambda: avro(shop.schema_id, WANTED + 20) in shop.received or any(job.done() and job.result() for job in (writing, billing)))

        print("\n# What happened to the order?")
        found = show(f"find orders,payments,shipments 'json.order = {WANTED}' --since 1h")
        assert re.findall(r"  (\w+)-\d@", found) == ["orders", "payments", "shipments"]
        print("# Which key is hot, and who writes it?")
        assert show("find orders --since 10m --count-by key --limit 3").splitlines()[1].split()[-1] == HOT_KEY.decode()
        assert "nightly-import" in next(line for line in show("clients --topic orders").splitlines() if "web-shop" in line or "import" in line)

        print("# Stop billing, and give the orders more partitions.")
        show("groups pause billing")
        assert "topics copy orders" in show("topics add-partitions orders --total 12 --dry-run")
        copying = "topics copy orders orders-v2 --partitions 12"
        show(copying)
        before_rewind = shop.received.copy()
        assert "paused" in show("groups lag billing")

        print("# Bill everything again.")
        show("groups reset-offsets billing --topic orders --to-earliest --execute")
        show("groups resume billing")
        wait_for("the replay", lambda: all(shop.received[value] == 2 for value in before_rewind))

        print("# The producers stop, the copy catches up, and the stopped group moves to it.")
        shop.stop_writing.set()
        writing.result()
        wait_for("the last orders", lambda: len(shop.received) == len(shop.values()))
        shop.stop_reading.set()
        billing.result()
        show(f"{copying} --groups")

        copied = read(cluster, "orders-v2")
        assert {key: [value for _, value, *_ in history] for key, history in histories(copied).items()} == shop.written
        assert histories(copied) == histories(read(cluster, "orders"))
        assert shop.received == collections.Counter(shop.values()) + before_rewind
        assert read(cluster, "orders-v2", "billing") == []
        print(
            f"# The model agrees. orders-v2 has all {len(copied)} acknowledged records once, and each of the {len(shop.written)} keys in order.\n"
            f"# billing got the {len(before_rewind)} records from before the pause twice and the others once, and has no lag in orders-v2."
        )
