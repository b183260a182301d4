"""Counts the wrong verdicts of `ottla groups lag` about healthy and faulty groups. It takes 15 minutes, and little CPU."""

import time
from collections import Counter
from typing import Any

import pytest

from queues.commands import ottla, started
from queues.lagging_groups import GROUPS, Group, running

pytestmark = pytest.mark.slow

SECONDS = 900
SAMPLE_SECONDS = 12
# The time for clients to connect, join and commit, which delays their cycles.
START_SECONDS = 20
# The time by which every fault must be named.
DETECTION_SECONDS = 150


def is_right(group: Group, row: dict[str, Any]) -> bool:
    advises_skip = "groups skip" in (row["next_step"] or "")
    is_false_alarm = group.cause is None and row["trend"] in ("stuck", "falling behind")
    return row["cause"] == group.cause and advises_skip == group.has_poison and not is_false_alarm and not row["expired"]


def test_only_faulty_groups_are_flagged() -> None:
    judged, wrong, early = Counter[str](), Counter[str](), Counter[str]()
    with started(1, {"transaction.max.timeout.ms": 1_200_000}) as cluster, running(cluster):
        print("console:", cluster.bootstrap)
        began = time.monotonic()
        while (elapsed := time.monotonic() - began) < SECONDS:
            rows = {row["group"]: row for row in cluster.rows("groups", "lag")}
            for name, group in GROUPS.items():
                if elapsed < (DETECTION_SECONDS if group.cause else 2 * group.cycle + START_SECONDS):
                    early[name] += name in rows and not is_right(group, rows[name])
                    continue
                judged[name] += 1
                if name not in rows or not is_right(group, rows[name]):
                    wrong[name] += 1
                    print(f"wrong at {elapsed:.0f} s: {name}: {rows.get(name)}")
            time.sleep(SAMPLE_SECONDS)
        table, report = ottla(cluster, "groups lag"), ottla(cluster, "doctor", check=False)
        print(table, report, sep="\n")
        for name, group in GROUPS.items():
            print(f"{name:18} {group.cause or 'healthy':20} {wrong[name]} of {judged[name]} wrong, and {early[name]} earlier")
        print(f"{wrong.total()} of {judged.total()} verdicts were wrong")
        assert not wrong
        assert "orders-1 has stayed at offset 7" in table and "client billing-1 on " in table
        assert report.index("Group mailer is") < report.index("Group billing is") and cluster.is_healthy()
