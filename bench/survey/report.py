"""The table of a survey's results."""

from collections import defaultdict
from statistics import median

from ..capacity.tables import WARM_JIT_SHARE
from ..compare.markdown import MISSING, number, table
from ..compare.runs import Figures, failures
from .rows import ROWS


def duration(seconds: float) -> str:
    unit, scale = next((unit, scale) for unit, scale in (("s", 1), ("ms", 1e-3), ("µs", 1e-6)) if seconds >= scale or unit == "µs")
    return f"{number(seconds / scale)} {unit}"


def medians(samples: list[Figures]) -> list[float]:
    return [median(sample[key] for sample in samples) for key in ("time", "cpu")]


def cell(samples: list[Figures]) -> str:
    if not samples:
        return MISSING
    is_cold = median(sample["jit_share"] for sample in samples) >= WARM_JIT_SHARE
    notes = [samples[-1]["note"], "still compiling" if is_cold else ""]
    return " / ".join(map(duration, medians(samples))) + "".join(f" ({note})" for note in notes if note)


def report(results: Figures) -> str:
    """The cells are the medians of the time and of the CPU time. The ratios divide the first side's by the peer's."""
    cells: dict[tuple[str, int], dict[str, list[Figures]]] = defaultdict(lambda: defaultdict(list))
    for one in results["measurements"]:
        if "failure" not in one:
            cells[one["row"], one["size"]][one["side"]].append(one)
    sides = [side for side in results["sides"] if side != "kafka"]
    lines = []
    for (name, size), by_side in cells.items():
        own = by_side[sides[0]] if sides else []
        peer_name, peer = "Kafka", by_side["kafka"]
        if own and own[0]["peer"]:
            peer_name, peer = own[0]["peer_name"], [sample["peer"] for sample in own]
        pairs = zip(medians(own), medians(peer), strict=True) if own and peer else ()
        ratios = " / ".join(number(ours / theirs) if theirs else MISSING for ours, theirs in pairs)
        work = [f"`{name}`", ROWS[name].unit, f"{size:,} {ROWS[name].size_unit}"]
        lines.append([*work, *(cell(by_side[side]) for side in sides), f"{peer_name}: {cell(peer)}" if peer else MISSING, ratios or MISSING])
    header = ["Row", "Unit", "Size", *(f"Time / CPU time: {side}" for side in sides), "Peer", "Ratios"]
    failed = (f"{one['side']}, {one['row']}, {one['size']} failed: {one['failure']}" for one in failures(results))
    return "\n".join([table(header, lines), *failed])
