"""Writes a run's figures into the repository."""

import json
from pathlib import Path

from . import tables
from .measurements import Run

RESULTS_TITLE = """# Ottla and Apache Kafka: the headline run

`bench/compare.sh --headline --publish` writes this page. [Benchmark methods](../../docs/internals/benchmarking.md) defines each figure."""


def publish(run: Run, root: Path) -> list[Path]:
    """Returns the files that it wrote."""
    results = root / "bench/results"
    texts = {
        results / "headline.md": f"{RESULTS_TITLE}\n\n{tables.full_report(run)}\n",
        results / "headline.json": json.dumps(run.results, indent=1) + "\n",
    }
    for path, text in texts.items():
        path.write_text(text)
    return list(texts)
