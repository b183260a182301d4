"""Plots acknowledgement latency against throughput with gnuplot."""

import subprocess
from itertools import cycle
from statistics import mode

from ..client import Failed
from ..runs import Figures
from . import programs
from .options import FLOOR, KAFKA
from .summary import Rounds, by_row_and_side

# Each style is a colour and a filled point type. The next lower point type has the same shape, but is hollow.
FIXED_STYLES = {FLOOR: ("#666666", 9), KAFKA: ("#d55e00", 5)}
OTHER_STYLES = (("#0072b2", 7), ("#009e73", 13), ("#cc79a7", 11), ("#56b4e9", 15))
LABELS = {FLOOR: "Floor", KAFKA: "Apache Kafka", "ottla": "Ottla"}
TICKS_MS = [step * 10**exponent for exponent in range(-2, 7) for step in (1, 2, 5)]


def is_comparable(rounds: Rounds) -> bool:
    return rounds.is_sustained and not rounds.is_compiling


def panel(curves: dict[str, list[Rounds]], key: str) -> list[str]:
    plots, data, other_styles = [], [], cycle(OTHER_STYLES)
    for name, points in curves.items():
        colour, shape = FIXED_STYLES.get(name) or next(other_styles)
        style = f"linecolor '{colour}' pointsize 0.7"
        plots += [
            f"'-' using 1:2:3:4 with yerrorbars {style} pointtype -1 notitle",
            f"'-' using 1:2:5 with linespoints {style} pointtype variable linewidth 2 notitle",
            f"keyentry with linespoints {style} pointtype {shape} linewidth 2 title '{LABELS.get(name, name)}'",
        ]
        lines = [
            f"{one.median('records_per_second')} {one.median(key)} {min(one.values(key))} {max(one.values(key))}"
            f" {shape if is_comparable(one) else shape - 1}"
            for one in points
        ]
        data += [*lines, "e"] * 2
    return [f"set title '{key.removesuffix('_ms')}'", "plot " + ", ".join(plots), *data]


def svg(results: Figures) -> str:
    """Uses the partition count that was measured at the most rates."""
    rows = by_row_and_side(results)
    partitions = mode(row.partitions for row in rows) if rows else 0
    chosen = sorted((row for row in rows if row.partitions == partitions), key=lambda row: row.rate)
    curves = {name: curve for name in results["sides"] if (curve := [rows[row][name] for row in chosen if rows[row][name].timed])}
    if len(chosen) < 2 or not curves:
        raise Failed("a plot needs two rates with the same partition count; measure more --rows")
    points = [point for curve in curves.values() for point in curve]
    latencies = [value for point in points for key in ("p50_ms", "p99_ms") for value in point.values(key)]
    lowest = max(tick for tick in TICKS_MS if tick < min(latencies))
    highest = min(tick for tick in TICKS_MS if tick > max(latencies))
    brokers = "one node" if results["nodes"] == 1 else "three brokers"
    title = f"Records of 1 KiB, {partitions:,} partitions, {brokers}, {results['machine']['cores']} cores shared with the clients"
    caption = "Points are medians, and bars are ranges."
    if not all(map(is_comparable, points)):
        caption += " At a hollow point, the system fell behind or was still compiling."
    script = [
        "set terminal svg size 900,440 font 'sans-serif,13' noenhanced background 'white'",
        "set pointintervalbox 0; set border 3; set tics nomirror; set grid linetype 1 linecolor '#e4e4e4'",
        f"set logscale y; set yrange [{lowest}:{highest}]; set ytics ({', '.join(map(str, TICKS_MS))})",
        f"set xrange [0:{1.05 * max(max(point.values('records_per_second')) for point in points)}]",
        "set format x '%.0s%c'" if chosen[-1].rate >= 10000 else "set format x '%.0f'",
        "set xlabel 'Acknowledged records per second'; set ylabel 'Acknowledgement latency, ms'",
        "set key at screen 0.5,0.1 center center vertical maxrows 1 reverse Left",
        f"set label '{caption}' at screen 0.5,0.035 center textcolor '#666666'",
        f"set multiplot layout 1,2 margins 0.09,0.97,0.27,0.84 spacing 0.07 title '{title}'",
        *panel(curves, "p50_ms"),
        "unset key; unset label; unset ylabel",
        *panel(curves, "p99_ms"),
        "unset multiplot\n",
    ]
    gnuplot = programs.shell("command -v gnuplot || { require gnuplot-nox >&2; echo gnuplot-nox; }")
    return subprocess.run([gnuplot], input="\n".join(script), stdout=subprocess.PIPE, text=True, check=True).stdout
