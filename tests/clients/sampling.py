"""Limits a table of scenarios to CLIENTS_ROWS rows, which CLIENTS_SEED selects."""

import os
import random


def sampled[Row](rows: list[Row]) -> list[Row]:
    """Keeps the rows' order. Without CLIENTS_ROWS, it keeps all rows."""
    count = min(int(os.environ.get("CLIENTS_ROWS") or len(rows)), len(rows))
    chosen = random.Random(os.environ.get("CLIENTS_SEED")).sample(range(len(rows)), count)
    return [rows[index] for index in sorted(chosen)]
