#!/usr/bin/env bash
# Faults on a schedule against a real cluster, and a checker that judges what clients saw.
# docs/internals/chaos-tests.md says what is done and what is checked.
#
#   scripts/chaos.sh [--deck usual|slow|operator|moving|voters|healing|tiered|outages] [--minutes N | --seconds N] [--seed S] [--runs R] [--dir DIR] [--debug]
#   scripts/chaos.sh --jobs N --runs R …    N runs at a time, a line for each, and a total
#   scripts/chaos.sh --control [--debug]    a loss, and an aborted record that is read, both made on purpose: the
#                                           checker must notice
#
# The same deck and seed are the same schedule of faults; without a seed it is the time. --runs repeats with the
# next seeds, and stops at the first that fails; with --jobs it goes on. OTTLA_BIN names another binary to test.
# Exit codes: 0 nothing found (--control: the loss was found), 1 something found, 2 the run did not work.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cd "$root"
. scripts/requirements.sh

arguments=("$@")
seconds=60
seed=$(date +%s)
runs=1
jobs=0
deck=usual
control=false
profile=release
dir=
usage() {
  sed -n '2,13s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
  exit 2
}
number() {
  [[ $2 =~ ^[0-9]+$ ]] || { echo "chaos: $1 needs a number, not $2" >&2; exit 2; }
  echo "$2"
}
while [ $# -gt 0 ]; do
  case "$1" in
    --deck) deck=${2:-}; shift 2 ;;
    --minutes) seconds=$(($(number "$1" "${2:-}") * 60)); shift 2 ;;
    --seconds) seconds=$(number "$1" "${2:-}"); shift 2 ;;
    --seed) seed=$(number "$1" "${2:-}"); shift 2 ;;
    --runs) runs=$(number "$1" "${2:-}"); shift 2 ;;
    --jobs) jobs=$(number "$1" "${2:-}"); shift 2 ;;
    --dir) dir=${2:?--dir needs a folder}; shift 2 ;;
    --control) control=true; shift ;;
    --debug) profile=debug; shift ;;
    *) usage ;;
  esac
done
case "$deck" in
  usual | operator | moving | voters | outages) ;;
  slow | healing) require strace faketime ;;
  tiered) [ -n "${OTTLA_TEST_S3_PORT:-}" ] || exec scripts/with-s3.sh scripts/chaos.sh "${arguments[@]}" ;;
  *) echo "chaos: --deck is usual, slow, operator, moving, voters, healing, tiered or outages, not ${deck:-empty}" >&2; exit 2 ;;
esac
require cargo cc make

build=(cargo build --quiet --locked --bin ottla --bin chaos)
if [ "$profile" = release ]; then build+=(--workspace --release); else build+=("${as_tested[@]}"); fi
"${build[@]}" >&2
target="${CARGO_TARGET_DIR:-$root/target}/$profile"
export OTTLA_BIN="${OTTLA_BIN:-$target/ottla}"

if $control; then
  "$target/chaos" control ${dir:+--dir "$dir/records"}
  exec "$target/chaos" control-transactions ${dir:+--dir "$dir/transactions"}
fi
if [ "$jobs" -eq 0 ]; then
  for ((run = 0; run < runs; run++)); do
    "$target/chaos" run --deck "$deck" --seed $((seed + run)) --seconds "$seconds" ${dir:+--dir "$dir"}
  done
  exit
fi

# Several at a time. Everything is below one folder, of which only failed runs stay. The binaries are copied there:
# a build that comes meanwhile must not change what is tested.
if [ -n "$dir" ]; then
  mkdir -p "$dir"
  [ -z "$(ls -A "$dir")" ] || { echo "chaos: $dir is not empty" >&2; exit 2; }
  place=$(cd "$dir" && pwd)
else
  place=$(mktemp -d "${TMPDIR:-/tmp}/ottla-chaos-XXXXXX")
fi
mkdir "$place/bin"
cp "$OTTLA_BIN" "$place/bin/ottla"
cp "$target/chaos" "$place/bin/chaos"
export OTTLA_BIN="$place/bin/ottla"

# acknowledged LOG: how many records a run's producers were told are kept, with and without keys.
acknowledged() {
  sed -n -E '/^(sent|of) /s/.*, acknowledged ([0-9]+).*/\1/p' "$1" | awk '{ sum += $1 } END { print sum + 0 }'
}

# one SEED: a run, and its line.
one() {
  local folder="$place/seed-$1" log="$place/seed-$1.log" code=0 records verdict
  "$place/bin/chaos" run --deck "$deck" --seed "$1" --seconds "$seconds" --dir "$folder" >"$log" 2>&1 || code=$?
  records=$(acknowledged "$log")
  echo "$records" >>"$place/acknowledged"
  case $code in
    0) verdict="ok     $records acknowledged, $(grep -m 1 '^faults: ' "$log")" ;;
    1) verdict="FAILED $(grep -m 1 -E '^(ANOMALY|FAILURE)' "$log" | cut -c 1-200); see $log and $folder" ;;
    *) verdict="BROKEN $(grep -m 1 '^chaos: ' "$log" | cut -c 1-200); see $log and $folder" ;;
  esac
  echo "seed $1: $verdict"
  [ $code -ne 0 ] || rm -rf "$folder" "$log"
  return $code
}

# With a process group for each run, an interruption can end its nodes too.
set -m
interrupted() {
  local group
  for group in $(jobs -p); do kill -- "-$group" 2>/dev/null || true; done
  exit 130
}
trap interrupted INT TERM
failed=0
started=0
finished=0
reap() {
  wait -n || failed=$((failed + 1))
  finished=$((finished + 1))
}
for ((run = 0; run < runs; run++)); do
  [ $((started - finished)) -lt "$jobs" ] || reap
  one $((seed + run)) &
  started=$((started + 1))
done
while [ "$finished" -lt "$started" ]; do reap; done

total=$(awk '{ sum += $1 } END { print sum + 0 }' "$place/acknowledged")
echo "deck $deck, seeds $seed to $((seed + runs - 1)), $seconds s each: $((runs - failed)) ok, $failed failed;" \
  "$total records acknowledged"
if [ "$failed" -eq 0 ]; then
  rm -rf "${place:?}/bin" "$place/acknowledged"
  rmdir "$place"
  exit 0
fi
exit 1
