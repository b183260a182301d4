"""Tests of what a keyed run may claim. Run `python3 -m unittest bench.compare.keyed.test_report`."""

import unittest

from .options import Row
from .profile_items import item_of
from .sampling import location
from .summary import Rounds, is_warm
from .tables import MISSING, profile_table, ratio, report, with_range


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

    def test_a_write_counts_towards_what_it_writes_to(self):
        for leaf, item in (("sock_write_iter", "sockets"), ("ext4_file_write_iter", "file writes"), ("eventfd_write", "scheduling")):
            stack = (leaf, "vfs_write", "ksys_write", "__x64_sys_write", "do_syscall_64")
            self.assertIn(item, item_of(location([("0", symbol, "[kernel.kallsyms]") for symbol in stack])))

    def test_the_items_of_a_profile_add_up_to_the_difference(self):
        samples = {"floor": {"crc32c": 10}, "ottla": {"crc_fast::update": 5, "malloc": 20, "unheard_of": 1}}
        sides = {name: Rounds([{"what": "profiled", "samples_per_core": 100, "samples": one}]) for name, one in samples.items()}
        text = profile_table(Row(5000, 12), sides, "floor")
        self.assertIn("| Checksums | 0.100 | 0.050 | -0.050 |", text)
        self.assertIn("| Allocator | 0.000 | 0.200 | +0.200 |", text)
        self.assertIn("| User space: other | 0.000 | 0.010 | +0.010 |", text)
        self.assertIn("| Total | 0.100 | 0.260 | +0.160 |", text)

    def test_warm_ups_are_left_out_and_gaps_are_named(self):
        machine = {"cpu": "x86", "cores": 2, "congestion_control": "cubic"}
        head = {"sides": {"ottla": {}}, "machine": machine, "nodes": 3, "producer": "franz-go", "seconds": 15}
        text = report(head | {"measurements": [timed(1.5, what="warm-up"), timed(0.5), timed(0, round=2, failure="disk full")]})
        self.assertIn("| 5000x12 | ottla | 0.50 |", text)
        self.assertIn("| 5000x12 | ottla | not counted |", text)
        self.assertIn("timed round 2: disk full", text)
