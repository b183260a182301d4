"""Tests of what a run with Kafka's tools may claim. Run `python3 -m unittest bench.compare.kafka_tools.test_report`."""

import argparse
import sys
import unittest
from dataclasses import replace

from ..client import Failed
from .java_tools import read_figures
from .options import parse, parse_side
from .rows import ROWS
from .tables import report

MACHINE = {"cpu": "x86", "cores": 2, "congestion_control": "cubic"}
LATENCIES = "5.00 ms avg latency, 90.00 ms max latency, {} ms 50th, 20 ms 95th, {} ms 99th, 80 ms 99.9th.\n"


def timed(side, rate, cpu_seconds, **overrides):
    identity = {"side": side, "what": "timed", "round": 1, "row": "1-partition", "records": 1_000_000, "record_bytes": 1000}
    return identity | {"mb_per_second": rate, "cpu_seconds": cpu_seconds, "jit_share": 0} | overrides


class ToolOutput(unittest.TestCase):
    def test_a_steady_row_takes_the_summary_after_the_warm_up(self):
        output = "300 records sent, 100.0 records/sec (10.00 MB/sec), " + LATENCIES.format(9, 70)
        output += "200 steady state records sent, 200.0 records/sec (20.00 MB/sec), " + LATENCIES.format(3, 30)
        row = replace(ROWS["1-partition-steady"], records=300)
        self.assertEqual(read_figures(row, output), {"mb_per_second": 20, "p50_ms": 3, "p99_ms": 30})

    def test_missing_records_fail_the_measurement(self):
        produced = "299 records sent, 100.0 records/sec (10.00 MB/sec), " + LATENCIES.format(9, 70)
        consumed = "data.consumed.in.nMsg, fetch.MB.sec\n299, 50.5\n"
        for name, output in (("1-partition", produced), ("consume", consumed)):
            self.assertIn("mb_per_second", read_figures(replace(ROWS[name], records=299), output))
            with self.assertRaises(Failed):
                read_figures(replace(ROWS[name], records=300), output)


class Sides(unittest.TestCase):
    def test_each_side_has_its_default_durability_unless_a_suffix_changes_it(self):
        expected = {"kafka": False, "kafka+sync": True, "kafka+1ms": True, "ottla": True, "ottla+nosync": False, "nats": False}
        self.assertEqual({text: parse_side(text).syncs for text in expected}, expected)

    def test_a_name_keeps_its_path(self):
        first, second = parse([f"new={sys.executable}", "new+5ms"]).sides
        self.assertEqual((second.path, second.sync_delay_ms), (first.path, 5))

    def test_a_suffix_without_effect_is_refused(self):
        for text in ("nats+1ms", "discard+sync", "sync-only+nosync"):
            with self.assertRaises(argparse.ArgumentTypeError):
                parse_side(text)


class Report(unittest.TestCase):
    def test_ratios_divide_the_medians_of_timed_rounds(self):
        measurements = [timed("kafka", 1, 99, what="warm-up"), timed("kafka", 40, 9), timed("discard", 100, 1)]
        measurements += [timed("ottla", rate, 3) for rate in (50, 20, 60)] + [timed("ottla", 0, 0, round=4, failure="disk full")]
        head = {"machine": MACHINE, "scale": 1, "rows": ["1-partition"], "sides": dict.fromkeys(["ottla", "kafka", "discard"])}
        text = report(head | {"measurements": measurements})
        self.assertIn("| MB/s | ÷ kafka | ÷ discard | CPU s/GB | kafka ÷ this |", text)
        self.assertIn("| 1-partition | ottla | 50 (20–60) | 1.25 | 0.50 | 3.0 (3.0–3.0) | 3.00 |", text)
        self.assertIn("timed round 4: disk full", text)
