"""The run behind the headline table: `bench/compare.sh --headline`. docs/benchmarks.md describes the method."""

from typing import Any

# A JSON object, as a load generator prints it or results.json stores it.
Figures = dict[str, Any]
