#!/usr/bin/env bash
# Repeats the README's chart, as OUT_DIRECTORY/chart.svg, in about 40 minutes. It downloads and builds what it needs.
#
#   bench/readme.sh [OUT_DIRECTORY]
#
# OTTLA_BIN names a ready-made binary; without it the release build is used. Needs root unless the machine's TCP uses CUBIC.
# Exit codes: 0 everything was measured, 1 a measurement failed (the others are saved), 2 a run could not begin.
set -euo pipefail
bench=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
if [ $# -gt 1 ] || [[ ${1:-} == -* ]]; then
  sed -n '2,7s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
  exit 2
fi
out=${1:-${CARGO_TARGET_DIR:-$bench/../target}/bench/readme-$(date +%Y%m%d-%H%M%S)}
# The run obeys BENCH_PREPARE_ONLY, so this script also works inside bench/cubic.sh.
wrapper=()
[ "$(cat /proc/sys/net/ipv4/tcp_congestion_control)" = cubic ] || wrapper=("$bench/cubic.sh")

exec "${wrapper[@]}" "$bench/capacity.sh" kafka ottla --rows chart --out "$out" --chart "$out/chart.svg"
