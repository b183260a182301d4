"""Kafka Streams with exactly_once_v2: words are counted while an instance, and a broker that coordinates, are killed.

The output has every count of every word once, in order: what is lost, counted twice or out of its transaction shows.
"""

from __future__ import annotations

import collections
import glob
import os
import random
import tempfile
import unittest
from pathlib import Path

from confluent_kafka import Producer

from cluster import PATIENCE, QUIET, WaitingTest
from java_tools import SHORT_LIVED
from running import Running
from transaction_stage import PLACE, Stage
from transactional_programs import SESSION_MS

_INPUT, _OUTPUT, _APPLICATION = "lines", "counts", "word-count"
_PARTITIONS = 2
_WORDS = [f"word{number}" for number in range(12)]
_LINES_EACH = 300


class StreamsTest(WaitingTest):
    def setUp(self) -> None:
        self.stage = self.enterContext(Stage(on_kafka=PLACE == "kafka"))
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="ottla-streams-")))
        for topic in (_INPUT, _OUTPUT):
            self.stage.create_topic(topic, _PARTITIONS)
        self.producer = Producer({"bootstrap.servers": self.stage.bootstrap, "log_level": QUIET})
        self.chance = random.Random(1)
        self.expected: collections.Counter[str] = collections.Counter()

    def start(self, instance: str) -> Running:
        """An instance, with the state that one of its name has left."""
        settings = {
            "bootstrap": self.stage.bootstrap,
            "group": _APPLICATION,
            "input": _INPUT,
            "output": _OUTPUT,
            "session": SESSION_MS,
            "state": self.folder / instance,
        }
        jars = sorted(glob.glob(os.path.join(os.environ["KAFKA_JARS"], "*.jar")))
        path = ":".join([*jars, os.environ["JAVA_PROGRAMS"]])
        quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
        words = [f"{key}={value}" for key, value in settings.items()]
        running = Running(["java", *SHORT_LIVED, quiet, "-cp", path, "WordCount", *words])
        self.addCleanup(running.kill)
        return running

    def write(self) -> None:
        for _ in range(_LINES_EACH):
            line = self.chance.choices(_WORDS, k=3)
            self.expected.update(line)
            self.producer.produce(_INPUT, " ".join(line), partition=self.chance.randrange(_PARTITIONS))
        self.assertEqual(self.producer.flush(PATIENCE), 0)

    def counted(self) -> int:
        return sum(map(len, self.stage.read(_OUTPUT, _PARTITIONS)))

    def wait_for(self, count: int, *instances: Running) -> None:
        def what() -> str:
            told = [f"{instance.lines[-5:]} {instance.log[-10:]}" for instance in instances]
            return f"{self.counted()} counts of {count}: {told}"

        self.wait_until(lambda: self.counted() >= count, what)

    def test_one_instance_counts_words(self) -> None:
        instance = self.start("only")
        self.write()
        self.wait_for(self.expected.total(), instance)
        counts = self.stage.read_by_key(_OUTPUT, _PARTITIONS)
        self.assertEqual(counts, {word: [str(n + 1) for n in range(total)] for word, total in self.expected.items()})

    @unittest.skipUnless(os.environ.get("CLIENTS_FULL"), "only in the full form: tests/clients/run.sh --full")
    def test_words_are_counted_once(self) -> None:
        first, second = self.start("first"), self.start("second")
        self.write()
        self.wait_for(1, first, second)
        first.kill()
        self.write()
        first = self.start("first")
        self.wait_for(self.expected.total() // 2, first, second)
        self.stage.kill_leader("__transaction_state")
        self.write()
        self.assertTrue(second.end(), second.log[-20:])
        self.write()
        self.wait_for(self.expected.total(), first)
        self.assertTrue(first.end(), first.log[-20:])
        counts = self.stage.read_by_key(_OUTPUT, _PARTITIONS)
        self.assertEqual(counts, {word: [str(n + 1) for n in range(total)] for word, total in self.expected.items()})


if __name__ == "__main__":
    unittest.main()
