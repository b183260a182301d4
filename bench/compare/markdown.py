"""The parts of a report."""

import textwrap
from collections.abc import Iterable, Sequence
from statistics import median

MISSING = "–"


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 10 else f"{value:.1f}" if value >= 2 else f"{value:.2f}"


def median_and_range(values: Sequence[float]) -> str:
    if not values:
        return MISSING
    return number(median(values)) + (f" ({number(min(values))}–{number(max(values))})" if len(values) > 1 else "")


def table(header: Iterable[str], rows: Iterable[Iterable[str]]) -> str:
    titles = list(header)
    lines = [f"| {' | '.join(cells)} |" for cells in (titles, *rows)]
    return "\n".join((lines[0], "|---" * len(titles) + "|", *lines[1:]))


def paragraph(*sentences: str) -> str:
    return textwrap.fill(" ".join(filter(None, sentences)), 130, break_long_words=False, break_on_hyphens=False)
