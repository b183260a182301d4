"""Twenty Java share consumers work on three partitions while consumers, leaders and the coordinator are killed.

Every acknowledged record must be accepted or dead-lettered, and none may be delivered after its accept was confirmed.
"""

import collections
import json
import random
import threading
import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from running import Running

from queues.commands import ottla, program, started
from support.waiting import TIMEOUT, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.kafka]

TOPIC, DEAD_LETTERS, GROUP = "jobs", "dlq.jobs", "workers"
PROCESSES, CONSUMERS_PER_PROCESS = 4, 5
VALUES = ["accept"] * 94 + ["retry"] * 3 + ["reject"] * 2 + ["release"]
SETTINGS = {"group.share.min.record.lock.duration.ms": 5000, "group.share.record.lock.duration.ms": 5000}
RECORDS_PER_SECOND, SECONDS_OF_FAULTS = 1000, 60


class Scenario:
    def __init__(self, cluster, rate):
        self.cluster, self.rate = cluster, rate
        self.produced, self.dead_letters = {}, {}
        # By event and record, the times at which it happened.
        self.events = collections.defaultdict(lambda: collections.defaultdict(list))
        self.lock, self.stop = threading.Lock(), threading.Event()
        self.workers = []

    def ottla(self, line):
        return json.loads(ottla(self.cluster, f"{line} --output json"))

    def on_line(self, line):
        event, partition, offset, at = line.split()
        with self.lock:
            self.events[event][int(partition), int(offset)].append(int(at))

    def start_worker(self):
        return Running(program("ShareWorker", self.cluster.bootstrap, GROUP, TOPIC, CONSUMERS_PER_PROCESS), self.on_line)

    def produce(self):
        producer = Producer({"bootstrap.servers": self.cluster.bootstrap, "enable.idempotence": True, "log_level": 0})

        def delivered(error, message):
            if error is None:
                self.produced[message.partition(), message.offset()] = message.value().decode()

        while not self.stop.wait(0.05):
            for _ in range(self.rate // 20):
                producer.produce(TOPIC, random.choice(VALUES), partition=random.randrange(3), on_delivery=delivered)
            producer.poll(0)
        producer.flush(TIMEOUT)

    def wait_for_progress(self):
        target = len(self.events["confirmed"]) + 2 * self.rate
        wait_for("consumers make progress", lambda: self.check_workers() and len(self.events["confirmed"]) > target)

    def check_workers(self):
        for worker in self.workers:
            assert not worker.has_ended(), "a consumer failed:\n" + "\n".join(worker.log)
        return True

    def kill_leader_of(self, topic):
        self.cluster.kill(random.choice(self.ottla(f"topics describe {topic}"))["leader"])
        self.wait_for_progress()
        self.cluster.resume()
        wait_for("all replicas are in sync", self.is_in_sync)

    def is_in_sync(self):
        topics = (TOPIC, DEAD_LETTERS, "__consumer_offsets")
        return all(len(row["isr"]) == 3 for name in topics for row in self.ottla(f"topics describe {name}"))

    def kill_consumers(self):
        index = random.randrange(PROCESSES)
        self.workers[index].kill()
        self.workers[index] = self.start_worker()

    def unfinished(self, consumer):
        for message in consumer.consume(10_000, 0.5):
            if message.error() is None:
                headers = {key.removeprefix("__dlq.errors."): value.decode() for key, value in message.headers()}
                self.dead_letters[int(headers["partition"]), int(headers["offset"])] = message.value().decode()
        with self.lock:
            return self.produced.keys() - self.events["accepted"].keys() - self.dead_letters.keys()

    def run(self, seconds):
        self.ottla(f"topics create {TOPIC} -p 3 -r 3")
        self.ottla(f"topics create {DEAD_LETTERS} -p 2 -r 3 --config errors.deadletterqueue.group.enable=true")
        self.ottla(
            f"configs alter --group {GROUP} --set share.auto.offset.reset=earliest"
            f" --set errors.deadletterqueue.topic.name={DEAD_LETTERS} --set errors.deadletterqueue.copy.record.enable=true"
        )
        self.workers = [self.start_worker() for _ in range(PROCESSES)]
        producing = threading.Thread(target=self.produce)
        producing.start()
        faults = {
            "consumers": self.kill_consumers,
            "leader": lambda: self.kill_leader_of(TOPIC),
            "coordinator": lambda: self.kill_leader_of("__consumer_offsets"),
        }
        kills, deadline = collections.Counter(), time.monotonic() + seconds
        while time.monotonic() < deadline:
            for name, fault in faults.items():
                self.wait_for_progress()
                fault()
                kills[name] += 1
        self.stop.set()
        producing.join()
        consumer = Consumer({"bootstrap.servers": self.cluster.bootstrap, "group.id": "check", "enable.auto.commit": False})
        consumer.assign([TopicPartition(DEAD_LETTERS, partition, 0) for partition in range(2)])
        try:
            wait_for("every record is finished", lambda: self.check_workers() and not self.unfinished(consumer))
        finally:
            print(f"kills: {dict(kills)}; neither accepted nor dead-lettered: {len(self.unfinished(consumer))}")
            consumer.close()

    def check(self):
        delivered, confirmed = self.events["delivered"], self.events["confirmed"]
        late = [record for record, times in confirmed.items() if max(delivered[record]) > min(times)]
        miscopied = [record for record, value in self.dead_letters.items() if self.produced.get(record, value) != value]
        print(
            f"produced {len(self.produced)}, deliveries {sum(map(len, delivered.values()))},"
            f" accepted {len(self.events['accepted'])} ({len(confirmed)} confirmed), dead-lettered {len(self.dead_letters)}\n"
            f"delivered after a confirmed accept: {len(late)} {late[:5] or ''}; dead letters with a wrong value: {len(miscopied)}"
        )
        assert not late and not miscopied


def test_every_record_is_accepted_or_dead_lettered():
    with started(3, SETTINGS) as cluster:
        scenario = Scenario(cluster, RECORDS_PER_SECOND)
        try:
            scenario.run(SECONDS_OF_FAULTS)
        finally:
            scenario.stop.set()
            for worker in scenario.workers:
                worker.kill()
    scenario.check()
