#!/usr/bin/env bash
# Cost and latencies of workloads on Ottla alone.
#
#   bench/workload.sh WORKLOAD… [--seconds 10] [--set KEY=VALUE]…        --help lists the workloads
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=bench/release-build.sh
. bench/release-build.sh
[ -z "${BENCH_PREPARE_ONLY:-}" ] || exit 0
exec python3 -m compare.one_workload --ottla "$ottla" --load "$load" "$@"
