"""Generates the metric reference from the source, because a node serves many series only after a fault.

tests/system/manual/examples.sh compares the page with what running nodes serve.
"""

import re
from collections.abc import Iterator
from pathlib import Path

from .markdown import table

INTRODUCTION = """# Metric reference

This page is generated from the metrics' declarations. Some series appear only once their feature is used, or their event has occurred.
[Metrics](metrics.md) has further explanations."""

HEADINGS = {
    "broker": "Brokers",
    "controller": "Controllers",
    "coordinator": "Group and transaction coordinators",
    "server": "Listeners and processes",
    "tables": "Iceberg tables",
    "tiering": "Tiered storage",
}
CONSTANT = re.compile(r'((?:^///.*\n)*)^(?:pub\S* )?const (\w+): &str =\s+"(ottla_\w+)";', re.MULTILINE)
DESCRIPTION = re.compile(r'describe_(\w+)!\(\s*(\w+),\s*(?:[\w:]+,\s*)?"([^"]+)"')
PROCESS_METRIC = re.compile(r'MetricFamily::(gauge|counter)\(\s*"(ottla_process_\w+)",\s*"([^"]+)"')
TABLE_GAUGE = re.compile(r'"(ottla_table_\w+)",\s*"([^"]+)",\s*\|table\|')


def declared_metrics(source: str) -> Iterator[tuple[str, str, str]]:
    """Yields each name, type and meaning. A doc comment is preferred to the help text, because it names the labels."""
    yield from ((name, kind, text) for kind, name, text in PROCESS_METRIC.findall(source))
    yield from ((name, "gauge", f"{text.removesuffix('.')}, by `topic`") for name, text in TABLE_GAUGE.findall(source))
    described = {constant: (kind, text) for kind, constant, text in DESCRIPTION.findall(source)}
    for comment, constant, name in CONSTANT.findall(source):
        kind, help_text = described.get(constant, ("counter" if name.endswith("_total") else "gauge", ""))
        meaning = " ".join(comment.replace("///", "").split()) or help_text
        # The type has its own column, and how a series is rendered concerns only developers.
        meaning = re.sub(r"^(Gauge|Counter|Histogram)(:| of) | [^.]*metrics recorder[^.]*\.", "", meaning)
        if not meaning:
            raise SystemExit(f"the metric {name} has no description; add a doc comment to {constant}")
        yield name, kind, meaning[0].upper() + meaning[1:]


def page(root: Path) -> str:
    blocks = [INTRODUCTION]
    for crate in sorted((root / "crates").iterdir()):
        metrics = sorted(metric for file in crate.glob("src/**/*.rs") for metric in declared_metrics(file.read_text("utf-8")))
        if metrics:
            rows = [(f"`{name}`", kind, meaning.removesuffix(".") + ".") for name, kind, meaning in metrics]
            blocks += [f"## {HEADINGS.get(crate.name, crate.name.capitalize())}", table(["Metric", "Type", "Meaning"], rows)]
    return "\n\n".join(blocks) + "\n"
