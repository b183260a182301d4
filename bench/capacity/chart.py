"""Draws the README's chart as SVG."""

from collections.abc import Iterator
from statistics import median

from ..compare.client import Failed
from ..compare.markdown import number
from ..compare.runs import Figures
from .results import values
from .rows import CHARTED, GROUPS, STEADY

SIDES = {"ottla": "Ottla, which syncs before it acknowledges", "kafka": "Apache Kafka, which does not"}
# The title, which direction is better, the figure, and the rows with their labels. Two panels share a line.
PANELS = (
    ("Throughput, MB/s", "more", "mb_per_s", CHARTED),
    ("CPU seconds per GB", "less", "cpu_s_per_gb", CHARTED),
    ("p99 of an acknowledgement, ms", "less", "p99_ms", {"steady": f"At {STEADY.rate:g} MB/s"}),
    ("Memory per broker, MiB", "less", "resident_mib", {"16k-batches": CHARTED["16k-batches"]}),
)
MARGIN, PANEL_WIDTH, LABEL_WIDTH, BAR_WIDTH = 20, 410, 145, 205
LEGEND_HEIGHT, TITLE_HEIGHT, ROW_HEIGHT, BAR_HEIGHT = 86, 36, 46, 16
# The chart has its own background, because a page's theme can differ from the browser's.
STYLE = """
text { font: 13px system-ui, sans-serif; fill: #1f2328 } .title { font-weight: 600 } .note { fill: #59636e }
.page { fill: #fff } .ottla { fill: #2f81f7 } .kafka { fill: #afb8c1 } path { stroke: #1f2328 }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } .note { fill: #9198a1 } .page { fill: #0d1117 } .kafka { fill: #57606a } path { stroke: #e6edf3 }
}
"""


def bars(results: Figures, key: str, rows: dict[str, str]) -> Iterator[str]:
    """All bars of a panel have one scale, which starts at zero."""
    scale = BAR_WIDTH / max(value for row in rows for side in SIDES for value in values(results, row, side, key))
    for line, (row, label) in enumerate(rows.items()):
        top = 14 + line * ROW_HEIGHT
        yield f'<text y="{top + BAR_HEIGHT + 5}">{label}</text>'
        for place, side in enumerate(SIDES):
            rounds, y = values(results, row, side, key), top + place * (BAR_HEIGHT + 2)
            low, high = (LABEL_WIDTH + scale * value for value in (min(rounds), max(rounds)))
            yield f'<rect class="{side}" x="{LABEL_WIDTH}" y="{y}" width="{scale * median(rounds):.1f}" height="{BAR_HEIGHT}"/>'
            yield f'<path d="M{low:.1f} {y + BAR_HEIGHT / 2}H{high:.1f}"/>'
            yield f'<text x="{high + 6:.1f}" y="{y + BAR_HEIGHT - 3}">{number(median(rounds))}</text>'


def draw(results: Figures) -> str:
    rounds = min(len(values(results, row, side, "round")) for row in GROUPS["chart"] for side in SIDES)
    if not rounds:
        raise Failed("the chart needs the sides kafka and ottla with --rows chart")
    first_line_height = TITLE_HEIGHT + len(CHARTED) * ROW_HEIGHT
    width, height = MARGIN + 2 * PANEL_WIDTH, LEGEND_HEIGHT + first_line_height + TITLE_HEIGHT + ROW_HEIGHT + 2 * MARGIN
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" role="img">',
        "<title>Throughput, CPU time, latency and memory of Ottla and Apache Kafka</title>",
        f'<style>{STYLE}</style><rect class="page" width="{width}" height="{height}" rx="6"/>',
    ]
    for place, (side, label) in enumerate(SIDES.items()):
        y = MARGIN + place * (BAR_HEIGHT + 4)
        parts.append(f'<rect class="{side}" x="{MARGIN}" y="{y}" width="14" height="14"/><text x="{MARGIN + 22}" y="{y + 12}">{label}</text>')
    for place, (title, better, key, rows) in enumerate(PANELS):
        line, column = divmod(place, 2)
        parts += [
            f'<g transform="translate({MARGIN + column * PANEL_WIDTH} {LEGEND_HEIGHT + line * first_line_height})">',
            f'<text><tspan class="title">{title}</tspan> <tspan class="note">({better} is better)</tspan></text>',
            *bars(results, key, rows),
            "</g>",
        ]
    notes = (
        f"Three brokers with three replicas and a light client share {results['machine']['cores']} cores and one disk. Kafka has its default heap of 1 GiB.",
        f"Bars show the median of {rounds} × {results['method']['seconds']:g} s, and lines the range. Memory excludes the page cache.",
    )
    parts += [f'<text class="note" x="{MARGIN}" y="{height - 2 * MARGIN + 18 * line}">{note}</text>' for line, note in enumerate(notes)]
    return "\n".join([*parts, "</svg>\n"])
