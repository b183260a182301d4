"""`bench/compare.sh --headline`: several workloads and their disk load. docs/internals/benchmarking.md describes the method."""

from typing import Any

# A JSON object, as a load generator prints it or results.json stores it.
Figures = dict[str, Any]
