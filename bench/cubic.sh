#!/usr/bin/env bash
# Runs a benchmark in a network namespace whose loopback has Linux's default congestion control, whatever the machine's is.
#
#   bench/cubic.sh bench/keyed.sh floor ottla
#
# BBR paces its packets with timers, which are a third of what a consumer costs any broker in a virtual machine. Needs root. The
# namespace has no way out, so a script that knows BENCH_PREPARE_ONLY first runs outside it, only to download and build.
set -euo pipefail
if [ $# -eq 0 ]; then
  sed -n '2,7s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
  exit 2
fi
# shellcheck source=/dev/null
. "$(dirname "${BASH_SOURCE[0]}")/../scripts/requirements.sh"
require ip
if grep -qsI BENCH_PREPARE_ONLY "$1"; then
  BENCH_PREPARE_ONLY=1 "$@" >/dev/null
elif [ -z "${OTTLA_BIN:-}" ] && has cargo; then
  # Other benchmarks download nothing but the crates of a build.
  cargo fetch --quiet --locked --manifest-path "$(dirname "${BASH_SOURCE[0]}")/../Cargo.toml"
fi
[ -z "${BENCH_PREPARE_ONLY:-}" ] || exit 0
exec unshare --net sh -c 'ip link set lo up &&
  ip route replace table local local 127.0.0.1 dev lo proto kernel scope host src 127.0.0.1 congctl cubic &&
  exec "$@"' sh "$@"
