"""Formats a run as Markdown."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from statistics import median

from ..keyed.options import KAFKA
from ..markdown import MISSING, median_and_range, paragraph, table
from ..runs import Figures, failures
from .options import LIMITS

DERIVED: dict[str, Callable[[Figures], float]] = {
    "cpu_seconds_per_gb": lambda one: one["cpu_seconds"] * 1e9 / (one["records"] * one["record_bytes"]),
    "cpu_ms_per_record": lambda one: one["cpu_seconds"] * 1e3 / one["records"],
}


@dataclass(frozen=True)
class Rounds:
    """The successful, timed measurements of one row."""

    measurements: list[Figures]

    def values(self, side: str, key: str) -> list[float]:
        mine = [one for one in self.measurements if one["side"] == side]
        return [DERIVED[key](one) for one in mine] if key in DERIVED else [one[key] for one in mine if key in one]

    def cell(self, side: str, key: str) -> str:
        return median_and_range(self.values(side, key))

    def ratio(self, side: str, other: str, key: str) -> str:
        values, base = self.values(side, key), self.values(other, key)
        return f"{median(values) / median(base):.2f}" if values and base and median(base) else MISSING

    def remarks(self, side: str) -> str:
        jit_shares = self.values(side, "jit_share")
        return f"{len(jit_shares)}" + (f", JIT {median(jit_shares):.1%}" if any(jit_shares) else "")


def lines_with(results: Figures, key: str) -> Iterator[tuple[str, str, Rounds]]:
    """Yields each row and side that has this figure."""
    timed = [one for one in results["measurements"] if one["what"] == "timed" and "failure" not in one]
    for row in results["rows"]:
        rounds = Rounds([one for one in timed if one["row"] == row])
        yield from ((row, side, rounds) for side in results["sides"] if rounds.values(side, key))


def rounds_table(results: Figures, key: str, compared: list[str], cost: tuple[str, str], latencies: dict[str, str]) -> str:
    """Returns an empty string if no row has the main figure, `key`."""
    reference, (cost_key, cost_title) = compared[0], cost
    others = latencies | {"client_cores": "Client's cores", "stolen_cores": "Stolen cores"}
    lines = [
        [
            row,
            side,
            rounds.cell(side, key),
            *(rounds.ratio(side, other, key) for other in compared),
            rounds.cell(side, cost_key),
            rounds.ratio(reference, side, cost_key),
            *(rounds.cell(side, other) for other in others),
            rounds.remarks(side),
        ]
        for row, side, rounds in lines_with(results, key)
    ]
    title = {"mb_per_second": "MB/s", "mean_ms": "Mean, ms"}[key]
    header = ["Row", "Side", title, *(f"÷ {other}" for other in compared), cost_title, f"{reference} ÷ this", *others.values(), "Rounds"]
    return table(header, lines) if lines else ""


def report(results: Figures) -> str:
    sides, machine = list(results["sides"]), results["machine"]
    reference = KAFKA if KAFKA in sides else sides[0]
    limits = [side for side in sides if side in LIMITS and side != reference]
    p99 = {"p99_ms": "p99, ms"}
    parts = [
        paragraph(
            f"Machine: {machine['cpu']}, {machine['cores']} cores, {machine['congestion_control']}.",
            f"The rows have {results['scale']:g} times their usual records." if results["scale"] != 1 else "",
            "Cells show the median and the range, and ratios divide medians. CPU time is the server's, without JIT compilation.",
        ),
        rounds_table(results, "mb_per_second", [reference, *limits], ("cpu_seconds_per_gb", "CPU s/GB"), {"p50_ms": "p50, ms"} | p99),
        rounds_table(results, "mean_ms", [reference], ("cpu_ms_per_record", "CPU ms/record"), p99),
        *("Failed: {side}, {row}, {what} round {round}: {failure}".format(**one) for one in failures(results)),
    ]
    return "\n\n".join(filter(None, parts))
