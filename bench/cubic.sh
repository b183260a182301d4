#!/usr/bin/env bash
# Runs a benchmark in a network namespace whose loopback has Linux's default congestion control, whatever the machine's is.
#
#   bench/cubic.sh bench/compare.sh --workloads
#
# BBR paces its packets with timers, which are a third of what a consumer costs any broker in a virtual machine. Needs root. The
# namespace has no way out: whatever the benchmark builds or fetches must be there.
set -euo pipefail
if [ $# -eq 0 ]; then
  sed -n '2,7s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
  exit 2
fi
# shellcheck source=/dev/null
. "$(dirname "${BASH_SOURCE[0]}")/../scripts/requirements.sh"
require ip
exec unshare --net sh -c 'ip link set lo up &&
  ip route replace table local local 127.0.0.1 dev lo proto kernel scope host src 127.0.0.1 congctl cubic &&
  exec "$@"' sh "$@"
