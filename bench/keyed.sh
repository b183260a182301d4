#!/usr/bin/env bash
# The keyed workload on Ottla, Apache Kafka and the floor, in alternating rounds. docs/internals/benchmarking.md describes the method.
#
#   bench/keyed.sh --help
#
# Exit codes: 0 everything was measured, 1 a measurement failed (the others are saved), 2 the run could not begin.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=/dev/null
. "$root/scripts/requirements.sh"
require python3
# With BENCH_PREPARE_ONLY, the program only downloads and builds.
PYTHONPATH="$root/bench" PYTHONDONTWRITEBYTECODE=1 exec python3 -m compare.keyed "$@"
