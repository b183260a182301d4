#!/usr/bin/env bash
# A flame graph of the three brokers under one workload, kernel included; prints the path of the SVG.
#
#   bench/flamegraph.sh WORKLOAD [--seconds 10]        --help lists the workloads
#
# perf needs root, or kernel.perf_event_paranoid at 1 or below.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=bench/release-build.sh
. bench/release-build.sh
require perf
PATH=$PATH:$target/bench/inferno/bin
has inferno-flamegraph || cargo install --quiet --locked --debug --root "$target/bench/inferno" inferno
[ -z "${BENCH_PREPARE_ONLY:-}" ] || exit 0
exec python3 -m compare.flamegraph --out "$target/bench" --ottla "$ottla" --load "$load" "$@"
