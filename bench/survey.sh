#!/usr/bin/env bash
# The time and CPU time of each feature at two sizes, beside Apache Kafka or another peer. docs/internals/benchmarking.md describes the method.
#
#   bench/survey.sh --help
#
# OTTLA_BIN names a ready-made binary; without it the release build is used.
# Exit codes: 0 everything was measured, 1 a measurement failed (the others are saved), 2 the run could not begin.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=/dev/null
. "$root/scripts/requirements.sh"
require python3
# With BENCH_PREPARE_ONLY, the program only downloads and builds.
PYTHONPATH="$root" PYTHONDONTWRITEBYTECODE=1 exec python3 -m bench.survey "$@"
