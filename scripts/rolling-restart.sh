#!/usr/bin/env bash
# Restarts a running cluster node by node, for a new binary or a new configuration, while clients go on:
# controllers first, the active one last; then brokers. The next node is stopped only when the last one is
# ready and every partition has all of its replicas in sync again.
#
#   scripts/rolling-restart.sh [--data DIR] [--binary FILE] [--set KEY=VALUE]…
#
# For clusters of scripts/start-cluster.sh. --binary is what the nodes run from then on (default: $OTTLA_BIN, or
# this checkout's release build, or its development build). How to do the same elsewhere, and what ends an upgrade:
# docs/upgrade.md.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
data="$root/data"
target=${CARGO_TARGET_DIR:-$root/target}
ottla=${OTTLA_BIN:-}
settings=()
while [ $# -gt 0 ]; do
  case "$1" in
    --data) data=${2:?--data needs a folder}; shift 2 ;;
    --binary) ottla=${2:?--binary needs a file}; shift 2 ;;
    --set) settings+=(--set "${2:?--set needs key=value}"); shift 2 ;;
    *) sed -n '2,11s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2; exit 2 ;;
  esac
done
fail() {
  echo "rolling-restart: $*" >&2
  exit 1
}
if [ -z "$ottla" ] && [ ! -x "$target/release/ottla" ] && [ -x "$target/debug/ottla" ]; then
  ottla=$target/debug/ottla
  echo "rolling-restart: there is no release build; using the unoptimised $ottla" >&2
fi
ottla=${ottla:-$target/release/ottla}
[ -x "$ottla" ] || fail "$ottla is no program: build it, or name one with --binary"
[ -d "$data/pids" ] || fail "no cluster in $data"
data=$(cd "$data" && pwd)
# Seconds until a node counts as one that never gets ready, or a partition as one that stays behind.
patience=180

# The pid of a node, where that process is still the node.
pid_of() {
  local pid
  pid=$(cat "$data/pids/$1.pid" 2>/dev/null) || return 1
  [ -r "/proc/$pid/cmdline" ] || return 1
  tr '\0' ' ' <"/proc/$pid/cmdline" | grep -q -- "$data/config/$1.properties" || return 1
  echo "$pid"
}

# The first port of a node's listeners: a broker's client port, a controller's internal one.
port_of() {
  sed -n 's/^listeners=[^:]*:\/\/[^:]*:\([0-9]*\).*/\1/p' "$data/config/$1.properties"
}

# wait_until WHAT COMMAND…
wait_until() {
  local what=$1 deadline=$((SECONDS + patience))
  shift
  until "$@"; do
    [ $SECONDS -lt $deadline ] || fail "$what: not within $patience s"
    sleep 0.1
  done
}

is_gone() { ! pid_of "$1" >/dev/null; }
is_ready() { "$ottla" healthcheck --address "127.0.0.1:$(port_of "$1")" >/dev/null 2>&1; }

# Whether every partition has as many replicas in sync as it has replicas.
all_in_sync() {
  local partitions
  partitions=$("$ottla" topics describe --bootstrap-server "$bootstrap" --output json 2>/dev/null) || return 1
  python3 -c '
import json, sys
partitions = json.load(sys.stdin)
sys.exit(any(len(p["isr"]) < len(p["replicas"]) for p in partitions))' <<<"$partitions"
}

restart() {
  local name=$1 pid
  pid=$(pid_of "$name") || fail "$name does not run: start the whole cluster first (scripts/start-cluster.sh)"
  kill -TERM "$pid"
  wait_until "$name does not end" is_gone "$name"
  nohup "$ottla" server --config "$data/config/$name.properties" ${settings[@]+"${settings[@]}"} \
    >>"$data/logs/$name.log" 2>&1 </dev/null &
  echo $! >"$data/pids/$name.pid"
  wait_until "$name does not get ready: see $data/logs/$name.log" is_ready "$name"
  wait_until "after the restart of $name some partitions are not in sync" all_in_sync
  echo "restarted $name" >&2
}

nodes() { find "$data/pids" -name "$1-*.pid" -exec basename {} .pid \; | sort -V; }
bootstrap=$(nodes broker | while read -r name; do echo "127.0.0.1:$(port_of "$name")"; done | paste -sd, -)

wait_until "some partitions are not in sync before the first restart" all_in_sync
active=$("$ottla" cluster describe --bootstrap-server "$bootstrap" 2>/dev/null | awk '$4 == "active" { print "controller-" $1 }')
for name in $(nodes controller | grep -vx "${active:-none}") $active $(nodes broker); do
  restart "$name"
done
echo "every node runs $ottla" >&2
