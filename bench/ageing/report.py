"""The table of one or more runs."""

from collections.abc import Callable, Sequence
from typing import Any

from ..compare.markdown import MISSING, number, table

Results = dict[str, Any]

_ROWS: dict[str, Callable[[Results], float | None]] = {
    "Data, GiB": lambda run: run["crash"]["data_gib"],
    "Anonymous resident memory, MiB": lambda run: run["idle"]["anonymous_mib"],
    "Live heap, MiB": lambda run: run["idle"]["live_heap_mib"],
    "Restarted before that measurement": lambda run: run["idle"]["restarted"],
    "CPU without traffic, % of a core": lambda run: run["idle"]["cpu_percent"],
    "p99 of `acks=all` on the new node, ms": lambda run: run["new"]["p99"],
    "p99 on the aged node, ms": lambda run: run["latency"]["p99"],
    "Aged ÷ new": lambda run: run["latency"]["p99"] / run["new"]["p99"],
    "The shorter of those two windows, s": lambda run: min(run["new"]["seconds"], run["latency"]["seconds"]),
    "Index read for a seek, KiB": lambda run: run["seek"]["seek_kib"],
    "Index read for a search by time, KiB": lambda run: run["seek"]["search_kib"],
    "Segments cached after the start, % of the data": lambda run: run["crash"]["segments_percent"],
    "All read calls of that start, % of the data": lambda run: run["crash"]["read_calls_percent"],
    "All disk reads of that start, % of the data": lambda run: run["crash"]["disk_percent"],
    "Time until every partition takes a write, s": lambda run: run["crash"]["serving_seconds"],
    "Time until the groups answer too, s": lambda run: run["crash"]["groups_seconds"],
    "Producers in memory after that start": lambda run: run["crash"]["producers"],
    "Killed under a heavy load: all disk reads, %": lambda run: run["busy"]["disk_percent"],
    "Killed under a heavy load: time until writes, s": lambda run: run["busy"]["serving_seconds"],
    "With 512 MiB: a cgroup enforced the limit": lambda run: run["limit"]["enforced"],
    "With 512 MiB: kept running": lambda run: run["limit"]["survived"] and (run["limit"]["enforced"] or None),
    "With 512 MiB: peak anonymous memory, MiB": lambda run: run["limit"]["anonymous_mib"],
    "With 512 MiB: MiB produced": lambda run: run["limit"]["produced_mib"],
    "With 512 MiB: MiB consumed": lambda run: run["limit"]["consumed_old_mib"] + run["limit"]["consumed_new_mib"],
    "With 512 MiB: failed records": lambda run: run["limit"]["failed_records"],
}


def _cell(row: Callable[[Results], float | None], run: Results) -> str:
    try:
        value = row(run)
    except KeyError:
        value = None
    if value is None:
        return MISSING
    return ("yes" if value else "no") if isinstance(value, bool) else number(value)


def render(runs: Sequence[Results]) -> str:
    header = ["Aged node", *(f"{run['system']}, scale {run['scale']:g}" for run in runs)]
    return table(header, ([title, *(_cell(row, run) for run in runs)] for title, row in _ROWS.items()))
