"""A tiered log keeps a local log's guarantees."""

import os
import time
from pathlib import Path
from unittest import mock

import pytest
from kafka.protocol.producer import ProduceRequest
from kafka.record import MemoryRecords
from kafka.record.default_records import DefaultRecordBatchBuilder

from support.cluster import HOUR_MS
from support.waiting import TIMEOUT, wait_for
from tiering.tiered import EVICTED, TIERED, TieringTest

pytestmark = pytest.mark.slow

COMPACTED = TIERED | {"cleanup.policy": "compact", "max.compaction.lag.ms": 500, "delete.retention.ms": 1}


def send_first_sequence(cluster, broker):
    """Whether the broker acknowledges the first batch of producer 7."""
    builder = DefaultRecordBatchBuilder(2, 0, False, 7, 0, 0, 1 << 20)
    builder.append(0, timestamp=int(time.time() * 1000), key=None, value=b"once", headers=[])
    kind = ProduceRequest.TopicProduceData
    data = [kind(name="orders", partition_data=[kind.PartitionProduceData(index=0, records=bytes(builder.build()))])]
    response = cluster.request(broker, ProduceRequest(version=7, transactional_id=None, acks=-1, timeout_ms=30_000, topic_data=data))
    return response and response.responses[0].partition_responses[0].error_code == 0


class Guarantees(TieringTest):
    def test_a_leader_that_never_had_an_uploaded_batch_recognises_its_retry(self):
        cluster = self.cluster(brokers=2)
        cluster.create("orders", [1, 2], TIERED)
        cluster.stop(2)
        wait_for("the first attempt", lambda: send_first_sequence(cluster, 1))
        cluster.wait_for_column("orders", "tiered_end")
        cluster.kill(1)
        cluster.start(2)
        elect = ("partitions", "recover", "orders", "--yes")
        wait_for("the retry", lambda: cluster.ottla(*elect, check=False) and send_first_sequence(cluster, 2))
        self.assertEqual(cluster.values("orders"), [b"once"])

    def test_deadlines_do_not_wait_for_a_roll_a_future_timestamp_or_a_copy_lag(self):
        cluster = self.cluster(brokers=2)
        cluster.create("delayed", [1], EVICTED | {"remote.copy.lag.ms": 500})
        cluster.write("delayed", b"idle")
        cluster.create("ahead", [1], EVICTED)
        cluster.produce("ahead", [(None, b"early")], int(time.time() * 1000) + HOUR_MS // 2)
        cluster.wait_for_column("ahead", "local_start")
        cluster.create("users", [1, 2], COMPACTED | {"remote.copy.lag.ms": HOUR_MS})
        cluster.produce("users", [(b"user", b"personal"), (b"user", None)])
        wait_for("the erasure", lambda: all(b"personal" not in cluster.stored_bytes(broker, "users") for broker in cluster.brokers))

    def test_an_election_does_not_restart_the_upload_interval(self):
        cluster = self.cluster({"ottla.tier.upload.interval.ms": HOUR_MS})
        cluster.create("orders", [1], TIERED)
        cluster.produce("orders", [(None, b"waiting")], int(time.time() * 1000) - HOUR_MS)
        cluster.stop(1)
        cluster.resume()
        wait_for("the upload", lambda: self.objects("segment"))

    def test_the_marker_that_ends_a_compacted_segment_keeps_its_record(self):
        cluster = self.cluster()
        cluster.create("users", [1], COMPACTED)
        producer = cluster.transactional("writer")
        producer.begin_transaction()
        producer.produce("users", b"aborted", b"key")
        producer.flush(TIMEOUT)
        producer.abort_transaction(TIMEOUT)
        wait_for("compaction", lambda: not cluster.read("users"))
        self.wait_for_renewals(3)
        marker = MemoryRecords(bytes(wait_for("the marker", lambda: cluster.fetch("users", 1).records))).next_batch()
        self.assertTrue(marker.is_control_batch and list(marker))

    def test_records_that_are_deleted_during_a_clock_jump_leave_the_store(self):
        (library,) = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
        ahead = {"LD_PRELOAD": str(library), "FAKETIME": "+400d", "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}
        with mock.patch.dict(os.environ, ahead):
            cluster = self.cluster({"ottla.tier.delete.delay.ms": HOUR_MS})
        cluster.create("orders", [1], TIERED)
        cluster.write("orders", b"record")
        cluster.ottla("topics", "delete-records", "orders", "--all", "--yes")
        wait_for("the release", lambda: len(self.objects("manifest")) > 1)
        self.wait_for_renewals(2)
        cluster.kill(*cluster.nodes)
        cluster.settings["ottla.tier.delete.delay.ms"] = 500
        cluster.resume()
        wait_for("the deletion", lambda: not self.objects("segment"))
