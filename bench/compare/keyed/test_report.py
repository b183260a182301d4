"""Tests of what a keyed run may claim. Run `python3 -m unittest bench.compare.keyed.test_report`."""

import unittest

from .summary import Rounds, is_warm
from .tables import MISSING, ratio, report, with_range


def timed(cores, **overrides):
    identity = {"side": "ottla", "what": "timed", "round": 1, "rate": 5000, "partitions": 12}
    return identity | {"records_per_second": 5000, "consumed_per_second": 5000, "brokers_cores": cores, "jit_share": 0} | overrides


class Report(unittest.TestCase):
    def test_an_outlier_changes_the_range_but_not_the_ratio(self):
        rounds = Rounds([timed(0.5), timed(1.9), timed(0.6)])
        self.assertEqual(with_range(rounds, "brokers_cores"), "0.60 (0.50–1.90)")
        self.assertEqual(ratio(rounds, Rounds([timed(0.4)]), "brokers_cores"), "1.50")

    def test_a_side_that_is_behind_compiling_or_missing_has_no_ratio(self):
        for measurements in ([timed(1, consumed_per_second=4000)], [timed(1, jit_share=0.02)], []):
            self.assertEqual(ratio(Rounds(measurements), Rounds([timed(1)]), "brokers_cores"), MISSING)
            self.assertEqual(ratio(Rounds([timed(1)]), Rounds(measurements), "brokers_cores"), MISSING)

    def test_a_pause_in_compilation_does_not_end_the_warm_up(self):
        busy, quiet = timed(1, jit_share=0.3), timed(1, jit_share=0.01)
        self.assertFalse(is_warm([quiet]))
        self.assertFalse(is_warm([busy, quiet, quiet]))
        self.assertTrue(is_warm([busy, quiet, quiet, quiet]))

    def test_warm_ups_are_left_out_and_gaps_are_named(self):
        machine = {"cpu": "x86", "cores": 2, "congestion_control": "cubic"}
        head = {"sides": {"ottla": {}}, "machine": machine, "nodes": 3, "producer": "franz-go", "seconds": 15}
        text = report(head | {"measurements": [timed(1.5, what="warm-up"), timed(0.5), timed(0, round=2, failure="disk full")]})
        self.assertIn("| 5000x12 | ottla | 0.50 |", text)
        self.assertIn("| 5000x12 | ottla | not counted |", text)
        self.assertIn("timed round 2: disk full", text)
