#!/usr/bin/env bash
# Repeats the measurements behind the README's figures. It downloads and builds what they need.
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
# Both runs obey BENCH_PREPARE_ONLY, so this script also works inside bench/cubic.sh.
wrapper=()
[ "$(cat /proc/sys/net/ipv4/tcp_congestion_control)" = cubic ] || wrapper=("$bench/cubic.sh")

exit_code=0
measure() { "${wrapper[@]}" "$bench/$1" "${@:2}" || { exit_code=$?; [ $exit_code -eq 1 ] || exit $exit_code; }; }
measure kafka-tools.sh kafka ottla sync-only --scale 0.3 --max-warm-up-seconds 180 --out "$out/kafka-tools"
measure keyed.sh floor ottla --rows 5000x100 --out "$out/keyed"
exit $exit_code
