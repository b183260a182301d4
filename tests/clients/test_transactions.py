"""Transactions with stock clients, undisturbed, and with the coordinator, the partitions' leader or the client killed.

The quick form takes some rows of the table; `tests/clients/run.sh --full` takes them all. CLIENTS_ONLY is a regular expression
for the rows that are wanted, of all of them. TRANSACTIONS_ON=kafka has them played on a real Kafka, on which they must hold too.
CLIENTS_DEBUG is librdkafka's property `debug`: what it says last is told with a problem.
"""

import os
import re
import unittest
from concurrent.futures import ThreadPoolExecutor

from sampling import sampled
from transaction_scenarios import every_row, played, quick_rows
from transaction_stage import PLACE, Stage
from transactional_programs import FRANZ_GO

_ONLY = os.environ.get("CLIENTS_ONLY")
_FULL = bool(os.environ.get("CLIENTS_FULL"))
_SIDE_BY_SIDE = 4


class TransactionsTest(unittest.TestCase):
    def test_every_row(self) -> None:
        rows = every_row() if _FULL or _ONLY else quick_rows()
        rows = [row for row in rows if re.search(_ONLY or "", str(row))]
        rows = sampled([row for row in rows if row.kind.client != FRANZ_GO or "FRANZ_GO" in os.environ])
        problems = []
        with Stage(on_kafka=PLACE == "kafka") as stage, ThreadPoolExecutor(_SIDE_BY_SIDE) as pool:
            for problem, evidence in pool.map(lambda row: played(row, stage), rows):
                print(evidence, flush=True)
                if problem:
                    print(problem, flush=True)
                    problems.append(problem)
        self.assertEqual(problems, [])


if __name__ == "__main__":
    unittest.main()
