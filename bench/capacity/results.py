"""The saved measurements, which later runs can add to."""

import hashlib
import json
from pathlib import Path

from ..compare.client import Failed
from ..compare.runs import Figures, Results
from .options import Side

FILE = "results.json"


def read(folder: Path) -> Figures:
    saved: Figures = json.loads((folder / FILE).read_text())
    if "method" not in saved:
        raise Failed(f"{folder} holds the results of another benchmark")
    return saved


def describe(side: Side) -> Figures:
    assert side.path
    if side.is_kafka:
        program = " ".join(jar.stem for jar in sorted(side.path.glob("kafka_*.jar")))
    else:
        program = "sha256:" + hashlib.sha256(side.path.read_bytes()).hexdigest()[:16]
    return {"program": program, "settings": side.settings}


def resume(folder: Path, method: Figures, sides: dict[str, Figures]) -> Results:
    """Continues the results in `folder`, if it has any. Refuses to mix measurements that cannot be compared."""
    results = Results(folder / FILE, {"method": method, "sides": sides})
    if not results.path.exists():
        return results
    saved = read(folder)
    for key in ("machine", "method"):
        if saved[key] != results.values[key]:
            raise Failed(f"{folder} was measured with another {key}, {saved[key]}; use another --out")
    measured = {one["side"] for one in successes(saved)}
    for name, side in sides.items():
        if name in measured and saved["sides"][name] != side:
            raise Failed(f"the side {name} in {folder} had another program or other settings; use another name or --out")
    results.values = saved | {"sides": saved["sides"] | sides}
    return results


def successes(results: Figures) -> list[Figures]:
    return [one for one in results["measurements"] if "failure" not in one]


def values(results: Figures, row: str, side: str, key: str) -> list[float]:
    """Returns one figure from every round."""
    return [one[key] for one in successes(results) if (one["row"], one["side"]) == (row, side) and key in one]


def missing(results: Figures, rows: list[str], sides: list[str], rounds: int) -> list[tuple[int, str, str]]:
    """Returns the round, row and side of each measurement that is still needed. Each round begins with another side."""
    done = {(one["round"], one["row"], one["side"]) for one in successes(results)}
    wanted = ((n + 1, row, sides[(n + i) % len(sides)]) for n in range(rounds) for row in rows for i in range(len(sides)))
    return [one for one in wanted if one not in done]
