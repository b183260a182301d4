#!/usr/bin/env bash
# A running cluster is restarted node by node under load: no acknowledged record is lost, no produce fails, and
# the group reads everything.
#
#   tests/upgrade/run.sh [--from BINARY]
#
# --from begins with an older binary: to the new one, back, to the new one again, and then the feature levels are
# finalized. Without it the same binary is restarted once. OTTLA_BIN names the new binary; without it the
# development build is used.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$root"
. scripts/requirements.sh

from=""
while [ $# -gt 0 ]; do
  case "$1" in
    --from) from=${2:?--from needs a binary}; shift 2 ;;
    *) sed -n '2,9s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2; exit 2 ;;
  esac
done
require cargo cc make kcat python3
if [ -z "${OTTLA_BIN:-}" ]; then
  cargo build --quiet "${as_tested[@]}" --bin ottla --locked >&2
  OTTLA_BIN="${CARGO_TARGET_DIR:-$root/target}/debug/ottla"
fi
new=$OTTLA_BIN

work=$(mktemp -d)
producer="" consumer=""
finish() {
  status=$?
  touch "$work/stop"
  [ -z "$producer" ] || wait "$producer" || true
  if [ -n "$consumer" ]; then
    kill -TERM "$consumer" 2>/dev/null || true
    # It leaves its group, which takes a cluster.
    wait "$consumer" || true
  fi
  [ $status -eq 0 ] || tail -n 20 "$work"/cluster/logs/*.log >&2 || true
  scripts/stop-cluster.sh --data "$work/cluster" || true
  rm -rf "$work"
  exit $status
}
trap finish EXIT
fail() {
  echo "upgrade: $*" >&2
  exit 1
}

is_taken() { (: <"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }
are_free() {
  local port
  for port in {0..2} {10000..10002} {10100..10102}; do ! is_taken $(($1 + port)) || return 1; done
}
until port=$((20000 + RANDOM % 160 * 16)) && are_free $port; do :; done

export OTTLA_BIN=${from:-$new}
bootstrap=$(scripts/start-cluster.sh --data "$work/cluster" --base-port $port | sed -n 's/^bootstrap: //p')
export OTTLA_BOOTSTRAP_SERVER=$bootstrap
"$OTTLA_BIN" topics create load --partitions 3 --replication-factor 3 >/dev/null

# One record every few milliseconds, until told to stop; kcat fails where one is given up. It also ends when it takes all
# brokers for down, so it has to come back to each before the next one is restarted, whether it needs it or not.
{
  # Waiting for a pipe that stays empty saves a `sleep` process for each record.
  mkfifo "$work/silent"
  number=0
  while [ ! -e "$work/stop" ]; do
    number=$((number + 1))
    echo "record $number"
    read -r -t 0.004 <>"$work/silent" || true
  done
} | kcat -P -b "$bootstrap" -t load -X acks=all -X enable.idempotence=true -X linger.ms=2 \
  -X enable.sparse.connections=false -X reconnect.backoff.max.ms=200 2>"$work/producer.log" &
producer=$!
"$new" consume load --group readers --from-beginning >"$work/read" 2>"$work/consumer.log" &
consumer=$!

roll() {
  echo "rolling to $1" >&2
  scripts/rolling-restart.sh --data "$work/cluster" --binary "$1"
}
roll "$new"
if [ -n "$from" ]; then
  roll "$from"
  roll "$new"
  "$new" features upgrade
fi

touch "$work/stop"
wait "$producer" || { cat "$work/producer.log" >&2; fail "a record was given up"; }
producer=""
"$new" consume load --from-beginning --exit | sort >"$work/written"
count=$(wc -l <"$work/written")
[ "$count" -gt 0 ] || fail "nothing was written"
[ "$(sort -u "$work/written" | wc -l)" -eq "$count" ] || fail "records are there twice"
# They were numbered: the last number is how many there must be.
last=$(sed 's/record //' "$work/written" | sort -n | tail -n 1)
[ "$last" -eq "$count" ] || fail "$last records were sent, $count are there"
deadline=$((SECONDS + 120))
until [ "$(sort -u "$work/read" | wc -l)" -eq "$count" ]; do
  [ $SECONDS -lt $deadline ] || fail "the group read $(sort -u "$work/read" | wc -l) of $count records"
  sleep 0.1
done
echo "upgrade: $count records, none lost, none given up; the group read them all"
