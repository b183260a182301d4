"""The table of `compare.sh --workloads`."""

from collections.abc import Iterator
from typing import Any

from .report import P50, P99, SIDES, Figures, conditions, ratio, spread
from .workloads import COMPARED_WITH_KAFKA, Kind

TITLE = """# Ottla beside Apache Kafka: the cost of each workload

Written by `bench/compare.sh --workloads --publish`; what each row is: [docs/benchmarks.md](../../docs/benchmarks.md).
"""


def rows(figures: Figures) -> Iterator[str]:
    yield "| Workload | Figure | Ottla | Apache Kafka | Ottla is better by |"
    yield "|---|---|---|---|---|"
    for name, workload in COMPARED_WITH_KAFKA.items():
        cost = (f"brokers, {workload.kind.value}", lambda one: one["cost"], False)
        has_latency = workload.kind is Kind.PACED or name == "produce"
        for label, take, more in (cost, P50, P99) if has_latency else (cost,):
            ottla, kafka = (figures.of(side, "workload", take, name=name) for side in SIDES)
            yield f"| {name} | {label} | {spread(ottla)} | {spread(kafka)} | {ratio(ottla, kafka, more)} |"


def tables(results: dict[str, Any]) -> str:
    figures = Figures(results)
    return "\n".join((*conditions(results, figures, ("workload",), results["seconds"]), *rows(figures)))
