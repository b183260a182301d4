"""Tests of the rules that decide what a run may claim. Run `python3 -m unittest bench.compare.headline.test_report`."""

import tempfile
import unittest
from pathlib import Path

from . import tables
from .measurements import Run, keyed_row
from .publish import publish
from .warm_up import WarmUpInterval, is_flat


def keyed(side, brokers, what="keyed", stolen=0.0, p99=20.0, **overrides):
    """Returns a ten-second measurement on 12 partitions. `brokers` and `stolen` are in cores."""
    return {
        "side": side,
        "what": what,
        "partitions": 12,
        "seconds": 10,
        "warm_up_seconds": 5,
        "offered_per_second": 5000,
        "records_per_second": 5000,
        "consumed_per_second": 5000,
        "acknowledgement_ms": {"p50": 5.0, "p99": p99},
        "cpu_seconds": {"brokers": brokers * 10, "controllers": 0, "client": 2, "others": 0, "stolen": stolen * 10},
        "jit_share": 0.0,
        tables.DISK_REQUESTS: 1000,
        tables.DISK_BYTES: 2.5,
    } | overrides


def run_of(*measurements):
    return Run(
        {
            "started": "2026-01-01 00:00 UTC",
            "commit": "0000000",
            "versions": dict.fromkeys(("ottla", "kafka", "java", "franz-go", "librdkafka"), "1"),
            "machine": {"cpu": "a CPU", "cores": 2, "memory_gib": 8, "kernel": "6", "congestion_control": "cubic"},
            "measurements": list(measurements),
        }
    )


class Ratios(unittest.TestCase):
    def test_a_ratio_is_quoted_only_if_it_is_fair(self):
        for kafka, expected in (
            (keyed("kafka", 1.0), "0.50"),
            (keyed("kafka", 1.0, jit_share=0.3), "0.50 (JIT 30%)"),
            (keyed("kafka", 1.7), "Kafka saturated"),
            (keyed("kafka", 1.0, stolen=0.7), "Kafka saturated"),
            (keyed("kafka", 1.0, records_per_second=4000), "Kafka fell behind"),
            (keyed("kafka", 1.0, records_per_second=6000), "Kafka fell behind"),
            (keyed("kafka", 1.0, consumed_per_second=4000), "Kafka fell behind"),
            ({"side": "kafka", "what": "keyed", "partitions": 12, "failure": "timeout"}, "Kafka failed"),
            (keyed("kafka", 1.0, partitions=100), "Kafka not measured"),
        ):
            with self.subTest(expected):
                self.assertEqual(tables.cpu_ratio(run_of(keyed("ottla", 0.5), kafka), keyed_row(12)), expected)

    def test_the_p99_multiple_needs_an_unsaturated_reference(self):
        synced = keyed("ottla", 0.5, p99=30.0)
        self.assertEqual(tables.p99_multiple(run_of(synced, keyed("ottla", 0.5, "keyed-no-sync")), 12), "1.50")
        self.assertEqual(
            tables.p99_multiple(run_of(synced, keyed("ottla", 1.7, "keyed-no-sync")), 12),
            "no-sync saturated (30 ms against 20 ms)",
        )


class WarmUp(unittest.TestCase):
    def test_cpu_use_is_flat_after_three_similar_intervals(self):
        intervals = [WarmUpInterval(cores, jit_share=0.01) for cores in (1.6, 1.2, 1.02, 1.0, 0.99)]
        self.assertEqual([is_flat(intervals[:count]) for count in range(6)], [False] * 5 + [True])

    def test_constant_cpu_use_is_not_flat_while_the_jvm_compiles(self):
        self.assertFalse(is_flat([WarmUpInterval(1.75, jit_share=0.3)] * 5))


class Publishing(unittest.TestCase):
    def test_a_partial_run_replaces_all_earlier_figures(self):
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (root / "bench/results").mkdir(parents=True)
        publish(run_of(keyed("ottla", 0.5), keyed("kafka", 1.0)), root)
        publish(run_of(keyed("ottla", 0.6)), root)
        page = (root / "bench/results/headline.md").read_text()
        self.assertEqual(
            [line for line in page.splitlines() if line.startswith("| Keyed, 12 ") and "cores" in line],
            ["| Keyed, 12 partitions | 1,000 / – | 2.5 / – | 0.60 / – cores | 5.0 / – | 20 / – | Kafka not measured |"],
        )
