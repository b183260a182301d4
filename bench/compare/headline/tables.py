"""Formats a run as Markdown. Every value comes from results.json, and a missing one is marked as missing."""

import textwrap
from collections.abc import Callable, Iterable, Iterator

from .keyed_load import PARTITION_COUNTS
from .measurements import ROWS, Measurement, Row, Run, keyed_row
from .warm_up import MAX_JIT_SHARE

SIDES = {"ottla": "Ottla", "kafka": "Kafka"}
MISSING = "–"
DISK_REQUESTS = "disk_requests_per_broker_second"
DISK_BYTES = "disk_bytes_per_byte"
# What Ottla's default should not exceed in the keyed workload, at any partition count.
GOAL_DISK_REQUESTS = 2000
GOAL_P99_MULTIPLE = 1.5
GOAL_DISK_BYTES = 3
GOAL_CORES = 0.65


def number(value: float | None) -> str:
    if value is None:
        return MISSING
    return f"{value:,.0f}" if value >= 10 else f"{value:.1f}" if value >= 2 else f"{value:.2f}"


def table(header: Iterable[str], rows: Iterable[Iterable[str]]) -> str:
    titles = list(header)
    lines = [f"| {' | '.join(cells)} |" for cells in (titles, *rows)]
    return "\n".join((lines[0], "|---" * len(titles) + "|", *lines[1:]))


def paragraph(*sentences: str) -> str:
    return textwrap.fill(" ".join(filter(None, sentences)), 130, break_long_words=False, break_on_hyphens=False)


def subject(names: list[str]) -> str:
    return "both" if len(names) > 1 else names[0]


def ratio_obstacles(measurements: dict[str, Measurement]) -> list[str]:
    """Returns the reasons why a ratio of these measurements would mislead."""
    saturated = [name for name, one in measurements.items() if one.saturated]
    behind = [name for name, one in measurements.items() if one.fell_behind]
    return [f"{subject(names)} {verb}" for names, verb in ((saturated, "saturated"), (behind, "fell behind")) if names]


def cpu_ratio(run: Run, row: Row) -> str:
    """Returns Ottla's CPU cost as a multiple of Kafka's, or the reason why there is no fair ratio."""
    measured, missing = {}, []
    for side, name in SIDES.items():
        if one := run.measurement(side, row):
            measured[name] = one
        else:
            missing.append(f"{name} {'failed' if run.entry(side, row.what, row.partitions) else 'not measured'}")
    obstacles = missing + ratio_obstacles(measured)
    text = ", ".join(obstacles) or number(measured["Ottla"].cpu_cost / measured["Kafka"].cpu_cost)
    jit_share = measured["Kafka"].figures["jit_share"] if "Kafka" in measured else 0
    return f"{text} (JIT {jit_share:.0%})" if jit_share > MAX_JIT_SHARE else text


def comparison_cells(run: Run, row: Row) -> list[str]:
    def pair(value: Callable[[Measurement], float | None], unit: str = "") -> str:
        values = [value(one) if (one := run.measurement(side, row)) else None for side in SIDES]
        return "" if values == [None, None] else f"{' / '.join(map(number, values))} {unit}".strip()

    return [
        row.title,
        pair(lambda one: one.figures.get(DISK_REQUESTS)),
        pair(lambda one: one.figures.get(DISK_BYTES)),
        pair(lambda one: one.cpu_cost, row.unit.value),
        pair(lambda one: one.latency_ms("p50")),
        pair(lambda one: one.latency_ms("p99")),
        cpu_ratio(run, row),
    ]


def startup_and_memory(run: Run) -> Iterator[str]:
    starts = [run.entry(side, "start") for side in SIDES]
    if any(starts):
        seconds = " / ".join(number(one["first_acknowledgement_ms"] / 1000 if one else None) for one in starts)
        yield f"A new cluster acknowledged its first record after {seconds} s."
    peaks = [run.entry(side, "memory") for side in SIDES]
    if any(peaks):
        mebibytes = " / ".join(number(one["peak_mib"]["brokers"] if one else None) for one in peaks)
        yield f"A broker's peak memory was {mebibytes} MiB."


def warm_up(run: Run) -> str:
    entry = run.entry("kafka", "warm-up")
    if entry is None:
        return ""
    if entry["flat"]:
        return f"Kafka's CPU use was flat after {entry['seconds']:.0f} s of warm-up."
    return f"Kafka's CPU use was not yet flat when its warm-up reached the limit of {entry['seconds']:.0f} s."


def comparison(run: Run) -> str:
    """The comparison with Kafka."""
    header = ("Workload", "Disk requests/s per broker", "Disk bytes per byte", "Brokers' CPU", "p50, ms", "p99, ms", "CPU ratio")
    rows = table(header, (comparison_cells(run, row) for row in ROWS))
    legend = "JIT is the share of Kafka's CPU time in that row that went into compiling its code." if "(JIT" in rows else ""
    return f"{rows}\n\n{paragraph(warm_up(run), legend, *startup_and_memory(run))}".strip()


def conditions(run: Run) -> str:
    results = run.results
    machine, versions = results["machine"], results["versions"]
    return paragraph(
        f"The run started at {results['started']} on {machine['cpu']} with {machine['cores']} cores, {machine['memory_gib']} GiB,",
        f"Linux {machine['kernel']} and TCP congestion control `{machine['congestion_control']}`.",
        f"It compared Ottla {versions['ottla']} (commit `{results['commit']}`) with Apache Kafka {versions['kafka']}",
        f"on {versions['java']}. The clients were franz-go {versions['franz-go']} and librdkafka {versions['librdkafka']}.",
    )


def p99_multiple(run: Run, partitions: int) -> str:
    """Returns Ottla's p99 as a multiple of its own p99 without sync, or the reason why there is no fair ratio."""
    synced = run.measurement("ottla", keyed_row(partitions))
    reference = run.measurement("ottla", keyed_row(partitions, "keyed-no-sync"))
    if synced is None or reference is None:
        return MISSING
    p99, reference_p99 = (one.figures["acknowledgement_ms"]["p99"] for one in (synced, reference))
    if obstacles := ratio_obstacles({"sync": synced, "no-sync": reference}):
        return f"{', '.join(obstacles)} ({number(p99)} ms against {number(reference_p99)} ms)"
    return f"{p99 / reference_p99:.2f}"


def sync_cost(run: Run) -> str:
    """The table of Ottla without sync."""

    def cells(partitions: int) -> list[str]:
        one = run.measurement("ottla", keyed_row(partitions, "keyed-no-sync"))
        if one is None:
            return [f"{partitions:,}", *[MISSING] * 6]
        values = (one.figures[DISK_REQUESTS], one.figures[DISK_BYTES], one.cpu_cost, one.latency_ms("p50"), one.latency_ms("p99"))
        return [f"{partitions:,}", *map(number, values), p99_multiple(run, partitions)]

    header = ("Partitions", "Disk requests/s per broker", "Disk bytes per byte", "Brokers' cores", "p50, ms", "p99, ms")
    return table((*header, "The default's p99, as a multiple"), map(cells, PARTITION_COUNTS))


def goals(run: Run) -> str:
    measurements = [run.measurement("ottla", keyed_row(partitions)) for partitions in PARTITION_COUNTS]

    def cells(value: Callable[[Measurement], float], style: str) -> list[str]:
        return [format(value(one), style) if one else MISSING for one in measurements]

    multiples = [p99_multiple(run, partitions) for partitions in PARTITION_COUNTS]
    rows = (
        ("Disk write and flush requests/s per broker", cells(lambda one: one.figures[DISK_REQUESTS], ",.0f"), GOAL_DISK_REQUESTS),
        ("Acknowledgement p99, as a multiple of Ottla's own without sync", multiples, GOAL_P99_MULTIPLE),
        ("Bytes written to disk per byte stored", cells(lambda one: one.figures[DISK_BYTES], ".2f"), GOAL_DISK_BYTES),
        ("Cores used by the three brokers", cells(lambda one: one.cpu_cost, ".2f"), GOAL_CORES),
    )
    header = ("Measure", *(f"{partitions:,} partitions" for partitions in PARTITION_COUNTS), "Goal at every size")
    return table(header, ((title, *values, f"at most {goal:,}") for title, values, goal in rows))


def windows(run: Run) -> str:
    def cells(name: str, one: Measurement) -> list[str]:
        return [
            one.row.title,
            name,
            f"{one.figures['seconds']:.0f}",
            f"{one.figures['warm_up_seconds']:.0f}",
            number(one.rate),
            *(f"{one.cores(group):.2f}" for group in ("brokers", "client", "others", "stolen")),
            f"{one.machine_share:.0%}",
            f"{one.figures['jit_share']:.0%}" if name == SIDES["kafka"] else "",
        ]

    rows = []
    for row in ROWS:
        variants = [(name, run.measurement(side, row)) for side, name in SIDES.items()]
        if row.partitions:
            variants.insert(1, ("Ottla without sync", run.measurement("ottla", keyed_row(row.partitions, "keyed-no-sync"))))
        rows += [cells(name, one) for name, one in variants if one]
    header = ("Workload", "System", "Window, s", "Warm-up, s", "Records or commits/s", "Brokers' cores", "Client's cores")
    return table((*header, "Other load", "Steal time", "Machine busy", "JIT share"), rows)


def full_report(run: Run) -> str:
    """Everything that the run measured: tables.md, and bench/results/headline.md."""
    parts = [
        conditions(run),
        "## Ottla / Apache Kafka",
        comparison(run),
        "## The keyed workload with Ottla's default sync, and its goals",
        goals(run),
        "## The keyed workload on Ottla without sync",
        sync_cost(run),
        "## Windows and machine load",
        windows(run),
    ]
    if failures := run.failures():
        lines = (
            f"- {SIDES[one['side']]}, {one['what']} {one.get('partitions', '')}".rstrip() + f": {one['failure'].splitlines()[0]}"
            for one in failures
        )
        parts += ["## Failures", "\n".join(lines)]
    return "\n\n".join(parts)
