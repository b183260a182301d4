"""Tests of what a capacity run may claim. Run `python3 -m unittest bench.capacity.test_report`."""

import tempfile
import unittest
from pathlib import Path
from xml.etree import ElementTree

from ..compare.client import Failed
from . import chart, results, tables
from .rows import GROUPS

METHOD = {"seconds": 40, "volume_mb_per_s": 125, "volume_requests_per_s": 3000}
SIDES = {"kafka": {"program": "a"}, "ottla": {"program": "b"}}


class ReportTest(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.results = results.resume(self.folder, METHOD, SIDES)

    def keep(self, row, side, *speeds, **others):
        for number, speed in enumerate(speeds, 1):
            figures = {"mb_per_s": speed, "read_mb_per_s": speed, "cpu_s_per_gb": 1000 / speed, "p99_ms": 5, "resident_mib": 60, "jit_share": 0}
            self.results.keep(side, number, {"row": row} | figures | others)

    def test_the_mean_has_only_saturated_rows_that_both_sides_ran(self):
        for row, speeds in {"lz4": (10, 20, 90), "keyed": (80,), "steady": (10,), "zstd": ()}.items():
            self.keep(row, "kafka", 10)
            self.keep(row, "ottla", *speeds)
        report = tables.report(self.results.values)
        self.assertIn("| `lz4` | ottla | 3 | 20 (10–90) |", report)
        self.assertIn("| Geometric mean of 2 saturated rows | 4.00 | 4.00 |", report)

    def test_a_second_run_repeats_failures_and_alternates_the_sides(self):
        self.keep("lz4", "kafka", 10)
        self.results.keep("ottla", 1, {"row": "lz4", "failure": "no space"})
        saved = results.resume(self.folder, METHOD, SIDES).values
        self.assertEqual(results.missing(saved, ["lz4"], list(SIDES), 2), [(1, "lz4", "ottla"), (2, "lz4", "ottla"), (2, "lz4", "kafka")])
        self.assertIn("no space", tables.report(saved))

    def test_a_measurement_that_did_less_work_or_bypassed_a_limit_is_named(self):
        self.keep("zstd", "ottla", 50)
        self.keep("steady", "kafka", 12, read_mb_per_s=9, jit_share=0.2)
        self.keep("volume-keyed", "ottla", 80, disk_mb_per_s=125, deferred_mb_per_s=35, disk_requests_per_s=3000)
        expected = [
            "- `steady` on kafka, round 1: the consumers fell behind; the producers missed their rate; compiling took 20% of the CPU time",
            "- `volume-keyed` on ottla, round 1: a volume got 160 MB/s, which exceeds its limit",
        ]
        self.assertEqual(tables.warnings(self.results.values), expected)

    def test_another_binary_or_window_is_not_mixed_in(self):
        self.keep("lz4", "ottla", 10)
        self.assertRaises(Failed, results.resume, self.folder, {"seconds": 5}, SIDES)
        self.assertRaises(Failed, results.resume, self.folder, METHOD, {"ottla": {"program": "c"}})

    def test_the_chart_needs_every_row_and_states_the_fewest_rounds(self):
        for row in GROUPS["chart"]:
            self.assertRaises(Failed, chart.draw, self.results.values)
            self.keep(row, "kafka", 10, 11)
            self.keep(row, "ottla", 20, 21, 22)
        self.assertIn("2 × 40 s", "".join(ElementTree.fromstring(chart.draw(self.results.values)).itertext()))
