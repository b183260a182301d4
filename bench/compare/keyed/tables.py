"""Formats a run as Markdown."""

from ..markdown import MISSING, median_and_range, paragraph, table
from ..runs import Figures, failures
from .options import FLOOR, KAFKA, Row
from .profile_items import cores_by_item
from .summary import Rounds, by_row_and_side, fell_behind

TIMES = {"brokers_cores": "Brokers' cores", "p50_ms": "p50, ms", "p99_ms": "p99, ms"}
COUNTS = {
    "allocations_per_record": "Allocations/record",
    "system_calls_per_record": "System calls/record",
    "context_switches_per_record": "Context switches/record",
    "disk_bytes_per_byte": "Disk bytes/byte",
    "resident_mib": "Resident MiB",
}
NOISE = {"stolen_cores": "Stolen cores", "others_cores": "Other processes' cores"}


def with_range(rounds: Rounds, key: str) -> str:
    values = rounds.values(key)
    return "not counted" if key in COUNTS and not values else median_and_range(values)


def ratio(rounds: Rounds, reference: Rounds, key: str) -> str:
    """Divides the medians, unless a side did less work than was offered or was still compiling."""
    if any(not side.is_sustained or side.is_compiling for side in (rounds, reference)):
        return MISSING
    value, base = rounds.median(key), reference.median(key)
    return f"{value / base:.2f}" if value is not None and base else MISSING


def remarks(rounds: Rounds, cores: int) -> str:
    counts = {"fell behind": sum(map(fell_behind, rounds.timed)), "saturated": rounds.saturated_rounds(cores)}
    parts = [str(len(rounds.timed)), *(f"{count} {what}" for what, count in counts.items() if count)]
    if any(rounds.values("jit_share")):
        parts.append(f"JIT {rounds.median('jit_share'):.1%}" + (" (not warm)" if rounds.is_compiling else ""))
    return ", ".join(parts)


def profile_table(row: Row, sides: dict[str, Rounds], reference: str) -> str:
    """Returns an empty string if the row was not profiled."""
    cores = {name: cores_by_item(one) for name, rounds in sides.items() for one in rounds.measurements if one["what"] == "profiled"}
    if not cores:
        return ""
    compared = [name for name in cores if name != reference and reference in cores]
    lines = []
    for item in next(iter(cores.values())):
        differences = (f"{cores[name][item] - cores[reference][item]:+.3f}" for name in compared)
        lines.append([item, *(f"{side[item]:.3f}" for side in cores.values()), *differences])
    return table([f"Sampled cores, {row}", *cores, *(f"{name} minus {reference}" for name in compared)], lines)


def report(results: Figures) -> str:
    reference = FLOOR if FLOOR in results["sides"] else next(iter(results["sides"]))
    machine, has_kafka = results["machine"], KAFKA in results["sides"]

    def header(columns: dict[str, str]) -> list[str]:
        return ["Records/s x partitions", "Side", *(text for title in columns.values() for text in (title, f"÷ {reference}"))]

    def cells(columns: dict[str, str], rounds: Rounds, base: Rounds) -> list[str]:
        return [text for key in columns for text in (with_range(rounds, key), ratio(rounds, base, key))]

    times, counts = [], []
    for row, sides in by_row_and_side(results).items():
        for name, rounds in sides.items():
            lead = [ratio(sides[KAFKA], rounds, "brokers_cores")] if has_kafka else []
            times.append([str(row), name, *cells(TIMES, rounds, sides[reference]), *lead, remarks(rounds, machine["cores"])])
            counts.append([str(row), name, *cells(COUNTS, rounds, sides[reference]), *(with_range(rounds, key) for key in NOISE)])
    parts = [
        paragraph(
            f"Brokers: {results['nodes']}. Producer: {results['producer']}. Windows: {results['seconds']:g} s.",
            f"Each sync is delayed by {results['sync_delay_ms']:g} ms." if results.get("sync_delay_ms") else "",
            f"Machine: {machine['cpu']}, {machine['cores']} cores, {machine['congestion_control']}.",
            "Cells show the median and the range. CPU, counts and memory are sums over the brokers.",
        ),
        table([*header(TIMES), *(["Kafka's CPU ÷ this"] if has_kafka else []), "Rounds"], times),
        table([*header(COUNTS), *NOISE.values()], counts),
        *(profile_table(row, sides, reference) for row, sides in by_row_and_side(results).items()),
        *("Failed: {side}, {rate}x{partitions}, {what} round {round}: {failure}".format(**one) for one in failures(results)),
    ]
    return "\n\n".join(filter(None, parts))
