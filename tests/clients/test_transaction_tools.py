"""Apache Kafka's own tools on transactions: what kafka-transactions shows and ends, and what kafka-dump-log finds on disk."""

from __future__ import annotations

import re
import unittest
from pathlib import Path

from confluent_kafka import KafkaException, Producer

import java_tools
from cluster import PATIENCE, QUIET, WaitingTest
from test_dump_log import dump_by_kafka, dump_by_ottla
from transaction_stage import PLACE, Stage

# What is left open must stay so, however long the tools take to start.
_LONGEST_TIMEOUT_MS = 900_000


class TransactionToolsTest(WaitingTest):
    maxDiff = 4000

    @classmethod
    def setUpClass(cls) -> None:
        cls.stage = cls.enterClassContext(Stage(on_kafka=PLACE == "kafka"))

    def producer(self, name: str) -> Producer:
        client = {"bootstrap.servers": self.stage.bootstrap, "log_level": QUIET}
        producer = Producer(client | {"transactional.id": name, "transaction.timeout.ms": _LONGEST_TIMEOUT_MS})
        producer.init_transactions(PATIENCE)
        return producer

    def open(self, name: str, topic: str) -> Producer:
        """A producer with an open transaction, whose record is written."""
        producer = self.producer(name)
        producer.begin_transaction()
        producer.produce(topic, name, partition=0)
        self.assertEqual(producer.flush(PATIENCE), 0)
        return producer

    def table(self, *arguments: str) -> list[dict[str, str]]:
        """What kafka-transactions prints, by column."""
        said = java_tools.output("kafka-transactions", "--bootstrap-server", self.stage.bootstrap, *arguments)
        head, *rows = [re.split(r"\s*\t\s*", line.strip()) for line in said.splitlines() if line.strip()]
        return [dict(zip(head, row)) for row in rows]

    def test_an_open_transaction_is_shown_and_ended(self) -> None:
        topic = "shown"
        place = ["--topic", topic, "--partition", "0"]
        self.stage.create_topic(topic, 1)
        producer = self.open("left-open", topic)
        [listed] = self.table("list", "--transactional-id-pattern", "left-.*")
        self.assertEqual(listed["TransactionState"], "Ongoing")
        [described] = self.table("describe", "--transactional-id", "left-open")
        self.assertEqual((described["TransactionState"], described["TopicPartitions"]), ("Ongoing", f"{topic}-0"))
        [active] = self.table("describe-producers", *place)
        self.assertEqual((active["ProducerId"], active["CurrentTransactionStartOffset"]), (listed["ProducerId"], "0"))
        self.assertEqual(self.table("find-hanging", *place), [], "its coordinator knows of it")
        self.table_of_nothing("abort", *place, "--start-offset", "0")
        [active] = self.table("describe-producers", *place)
        self.assertEqual(active["CurrentTransactionStartOffset"], "None")
        self.table_of_nothing("forceTerminateTransaction", "--transactionalId", "left-open")
        with self.assertRaises(KafkaException):
            producer.commit_transaction(PATIENCE)
        self.assertEqual(self.stage.read(topic, 1), [[]])

    def table_of_nothing(self, *arguments: str) -> None:
        java_tools.output("kafka-transactions", "--bootstrap-server", self.stage.bootstrap, *arguments)

    def test_files(self) -> None:
        topic = "on-disk"
        self.stage.create_topic(topic, 1)
        states = {"one": "CompleteCommit", "two": "CompleteAbort", "three": "Ongoing"}
        producers = {name: self.open(name, topic) for name in states}
        producers["one"].commit_transaction(PATIENCE)
        producers["two"].abort_transaction(PATIENCE)
        # Written when the marker is.
        self.wait_until(lambda: self.stage.read(topic, 1) == [["one"]], "the end of a transaction is not seen")
        self.stage.shut_down(2)
        folder = self.stage.files(2, f"{topic}-0")
        files = [path for kind in ("log", "txnindex", "snapshot") for path in sorted(folder.glob(f"*.{kind}"))]
        self.assertEqual(len({path.suffix for path in files}), 3, files)
        by_kafka = dump_by_kafka(files, "--print-data-log")
        self.assertNotRegex(by_kafka, "(?i)mismatch|corrupt|exception|isvalid: false")
        self.assertEqual(by_kafka.count("endTxnMarker: COMMIT"), 1, by_kafka)
        self.assertEqual(by_kafka.count("endTxnMarker: ABORT"), 1, by_kafka)
        self.assertEqual(len(re.findall(r"^version: \d+ producerId: \d+ firstOffset: 1 ", by_kafka, re.MULTILINE)), 1)
        self.assertEqual(dump_by_ottla(files, "--print-data-log").splitlines(), by_kafka.splitlines())
        self.assertEqual(self.decoded(self.stage.files(2, "")), states)

    @staticmethod
    def decoded(folder: Path) -> dict[str, str]:
        """The last state of each transactional id in the coordinators' topic, by Kafka's own decoder."""
        logs = sorted(folder.glob("__transaction_state-*/*.log"))
        said = dump_by_kafka([log for log in logs if log.stat().st_size], "--transaction-log-decoder")
        return dict(re.findall(r'"transactionalId":"(\w+)".* payload: .*"transactionStatus":"(\w+)"', said))


if __name__ == "__main__":
    unittest.main()
