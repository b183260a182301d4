"""The report: medians with ranges, and the ratios between the sides."""

from collections.abc import Iterator
from itertools import combinations
from statistics import geometric_mean, median

from ..compare.markdown import MISSING, median_and_range, paragraph, table
from ..compare.runs import Figures, failures
from .options import Side
from .results import successes, values
from .rows import GROUPS, ROWS

WARM_JIT_SHARE = 0.05
# How far a rate may miss what it is compared with.
TOLERANCE = 0.05
SECTIONS = {
    "Clients": {
        "mb_per_s": "MB/s",
        "read_mb_per_s": "Each consumer, MB/s",
        "p50_ms": "p50, ms",
        "p99_ms": "p99, ms",
        "drain_mb_per_s": "Backlog, MB/s",
    },
    "CPU and memory": {
        "cpu_s_per_gb": "CPU s/GB",
        "resident_mib": "MiB per broker",
        "brokers_cores": "Cores: brokers",
        "client_cores": "Client",
        "others_cores": "Others",
        "stolen_cores": "Stolen",
        "jit_share": "JIT's share",
    },
    "Disk, for all brokers": {
        "disk_bytes_per_byte": "Bytes per byte",
        "disk_mb_per_s": "Written, MB/s",
        "deferred_mb_per_s": "Left dirty, MB/s",
        "disk_alone_mb_per_s": "The disk alone, MB/s",
        "disk_requests_per_s": "Writes/s",
        "disk_read_mb_per_s": "Read, MB/s",
        "journal_mb_per_s": "Journal's volume, MB/s",
    },
}
RATIOS = {"mb_per_s": "MB/s", "cpu_s_per_gb": "GB per CPU second", "p50_ms": "p50", "p99_ms": "p99", "drain_mb_per_s": "Backlog, MB/s"}


def figures_table(results: Figures, columns: dict[str, str]) -> str:
    keys = [key for key in columns if any(key in one for one in results["measurements"])]
    lines = [
        [f"`{row}`", side, str(rounds), *(median_and_range(values(results, row, side, key)) for key in keys)]
        for row in ROWS
        for side in results["sides"]
        if (rounds := len(values(results, row, side, "round")))
    ]
    return table(["Row", "Side", "Rounds", *(columns[key] for key in keys)], lines)


def ratios(results: Figures, side: str, base: str) -> dict[str, dict[str, float]]:
    """Divides the medians, by row and figure. Rows at a fixed rate stay out of the geometric means."""
    found: dict[str, dict[str, float]] = {}
    for row in ROWS:
        for key in RATIOS:
            ours, theirs = (median(values(results, row, name, key) or [0]) for name in (side, base))
            if ours and theirs:
                found.setdefault(row, {})[key] = theirs / ours if key == "cpu_s_per_gb" else ours / theirs
    for group in ("saturated", "tls"):
        rows = [found[row] for row in GROUPS[group] if row in found]
        if len(rows) > 1:
            means = {key: geometric_mean(row[key] for row in rows) for key in RATIOS if all(key in row for row in rows)}
            found[f"Geometric mean of {len(rows)} {group} rows"] = means
    return found


def doubts(one: Figures, method: Figures) -> Iterator[str]:
    """Yields the reasons why a measurement may not show what its row claims."""
    row = ROWS[one["row"]]
    if one["read_mb_per_s"] < (1 - TOLERANCE) * one["mb_per_s"]:
        yield "the consumers fell behind"
    if one["mb_per_s"] < (1 - TOLERANCE) * row.load.rate:
        yield "the producers missed their rate"
    if one["jit_share"] > WARM_JIT_SHARE:
        yield f"compiling took {one['jit_share']:.0%} of the CPU time"
    if row.setup.volumes:
        # Background writeback and syncfs can bypass a cgroup's limits.
        for unit, key, deferred in ("MB/s", "mb_per_s", one["deferred_mb_per_s"]), ("requests/s", "requests_per_s", 0):
            used = max(one[f"disk_{key}"] + deferred, one.get(f"journal_{key}", 0)) / row.setup.brokers
            if used > (1 + TOLERANCE) * method[f"volume_{key}"]:
                yield f"a volume got {used:.0f} {unit}, which exceeds its limit"


def warnings(results: Figures) -> list[str]:
    found = [(one, "; ".join(doubts(one, results["method"]))) for one in successes(results)]
    for one in failures(results):
        is_repeated = one["round"] in values(results, one["row"], one["side"], "round")
        found.append((one, f"{'repeated after a failure' if is_repeated else 'failed'}: {one['failure']}"))
    return [f"- `{one['row']}` on {one['side']}, round {one['round']}: {text}" for one, text in found if text]


def report(results: Figures) -> str:
    machine = results["machine"]
    parts = [
        paragraph(
            f"{machine['cores']} cores of {machine['cpu']}, {machine['memory_gib']} GiB, TCP with {machine['congestion_control']}.",
            f"Cells show the median and the range of rounds of {results['method']['seconds']:g} s.",
        )
    ]
    for title, columns in SECTIONS.items():
        parts += [f"## {title}", figures_table(results, columns)]
    kafka_first = sorted(results["sides"], key=lambda name: not Side(name).is_kafka)
    for base, side in combinations(kafka_first, 2):
        if found := ratios(results, side, base):
            lines = [[row, *(f"{ratio[key]:.2f}" if key in ratio else MISSING for key in RATIOS)] for row, ratio in found.items()]
            parts += [f"## {side} ÷ {base}", table(["Row", *RATIOS.values()], lines)]
    if warned := warnings(results):
        parts += ["## Warnings", "\n".join(warned)]
    return "\n\n".join(parts)
