#!/usr/bin/env bash
# Installs what the tests need, runs them, and prints a summary.
#
#   scripts/test.sh rust             the Rust tests of every crate, which need only what the build needs
#   scripts/test.sh                  the default suites, which include `rust`; --except=NAME leaves one out
#   scripts/test.sh --full           also the long suites, and those that need root or Docker; resumes this commit's run
#   scripts/test.sh [--full] NAME…   only these suites; exits 2 if one is skipped; --full selects the long form of `rust`
#   scripts/test.sh --list           the names of all suites; those marked "extra" run only by name
#
# A suite is skipped if it needs a tool that cannot be installed. With --strict, which CI uses, that is a failure, and so
# are the lints of any Rust version. Random tests use fixed seeds: set PROPTEST_RNG_SEED and CLIENTS_SEED for others.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. scripts/requirements.sh
. scripts/suites.sh

full=false
strict=false
selected=()
excepted=()
check_name() { [[ $1 != *" "* && " ${suites[*]} " == *" $1 "* ]] || { echo "test: unknown suite \"$1\"; --list prints the names" >&2 && exit 2; }; }
for argument in "$@"; do
  case $argument in
    --full) full=true ;;
    --strict) strict=true ;;
    --except=*) check_name "${argument#*=}" && excepted+=("${argument#*=}") ;;
    --list)
      for name in "${suites[@]}"; do printf '%-17s %-8s %s\n' "$name" "$(get set "$name")" "$(get description "$name")"; done
      exit
      ;;
    -* | "") sed -n '2,11s/^# \{0,1\}//p' scripts/test.sh >&2 && exit 2 ;;
    *)
      check_name "$argument"
      [[ " ${selected[*]} " == *" $argument "* ]] || selected+=("$argument")
      ;;
  esac
done
named=${#selected[@]}
if [ "$named" -eq 0 ]; then
  for name in "${suites[@]}"; do
    [[ " ${excepted[*]} " != *" $name "* ]] || continue
    if [ "$(get set "$name")" = default ] || { $full && [ "$(get set "$name")" = full ]; }; then selected+=("$name"); fi
  done
elif [ ${#excepted[@]} -gt 0 ]; then
  echo "test: --except=${excepted[0]} cannot be combined with suite names; pass only the names to run" >&2
  exit 2
fi

# A suite that will be skipped needs none of its packages.
needed=(cargo)
for name in "${selected[@]}"; do
  for tool in $(get tools "$name"); do
    debian_supplies "$tool" || has "$tool" || install_from_conda "$tool" || continue 2
  done
  needed+=($(get tools "$name"))
done
require $(printf '%s\n' "${needed[@]}" | sort -u)
has_skipped=false
for name in "${selected[@]}"; do
  missing=$(missing_tools $(get tools "$name"))
  [ -n "$missing" ] || continue
  put result "$name" "skipped ($(get description "$name")): needs ${missing//$'\n'/; and }"
  has_skipped=true
  echo "test: $name is $(get result "$name")" >&2
done
if $strict && $has_skipped; then
  echo "test: --strict allows no skipped suite" >&2
  exit 1
fi

export PROPTEST_RNG_SEED="${PROPTEST_RNG_SEED:-1}"
export CLIENTS_SEED="${CLIENTS_SEED:-1}"
if $strict; then export STRICT_TESTS=1; fi

# Prints the folder for the results of a full run. Fails if they would not describe the commit.
results_folder() {
  local changes
  changes=$(git status --porcelain 2>/dev/null) && [ -z "$changes" ] || return
  echo "${CARGO_TARGET_DIR:-$PWD/target}/test-results/$(git rev-parse HEAD)-$PROPTEST_RNG_SEED-$CLIENTS_SEED${STRICT_TESTS:+-strict}"
}
recorded=
overrides=$(compgen -e | grep -xE 'OTTLA_(BIN|BOOTSTRAP)|DEPLOY_(BINARY|PROFILE)|PROPTEST_CASES|CLIENTS_(ROWS|ONLY)' | paste -sd ' ' -) || true
if $full && [ -z "$overrides" ] && recorded=$(results_folder); then
  mkdir -p "$recorded"
  echo "test: recording the results in $recorded; remove it to run every suite again"
  for name in "${selected[@]}"; do
    if [ "$named" -eq 0 ] && grep -qs '^passed' "$recorded/$name.result"; then
      put result "$name" "$(cat "$recorded/$name.result"), in an earlier run"
    fi
  done
elif $full; then
  echo "test: this run cannot be resumed, because ${overrides:+the environment sets }${overrides:-the sources are not those of a commit}" >&2
fi

# What may explain a failure later.
descriptors=$(ulimit -Hn)
if [ "$descriptors" != unlimited ] && [ "$descriptors" -lt 8192 ]; then
  echo "test: a process may open only $descriptors files here (ulimit -Hn): brokers of the tests may need up to 8192" >&2
fi
read -r first_port _ 2>/dev/null </proc/sys/net/ipv4/ip_local_port_range || first_port=32768
if [ "$first_port" -lt 32768 ]; then
  echo "test: ephemeral ports start at $first_port here (net.ipv4.ip_local_port_range), so a test node that restarts may find" \
    "its port, which is below 32768, in use" >&2
fi

work=$(mktemp -d)
# Background jobs ignore Ctrl-C.
end_process_tree() {
  local child children
  children=$(cat /proc/"$1"/task/*/children 2>/dev/null || pgrep -P "$1" 2>/dev/null) || true
  kill "$1" 2>/dev/null || true
  for child in $children; do end_process_tree "$child"; done
}
end_jobs() {
  local job
  for job in $(jobs -p); do end_process_tree "$job"; done
}
trap 'end_jobs; rm -rf "$work"' EXIT
trap 'exit 1' INT TERM

# Runs a suite until its first failing command, and stores the result. `set -e` would have no effect in a condition.
run_suite() {
  local started=$SECONDS outcome=passed
  printf '\n== %s: %s (%s)\n' "$1" "$(get description "$1")" "$(date +%T)"
  set +e
  (
    set -e
    trap end_jobs EXIT
    case $(get stage "$1")/$1 in
      */chart | */packages | */images) ;;
      long/*) use_release_build ;;
    esac
    "suite_${1//-/_}"
  ) > >(tee "$work/$1.output") 2>&1
  [ $? -eq 0 ] || outcome=FAILED
  set -e
  echo "$outcome in $((SECONDS - started)) s" >"$work/$1.result"
  if [ -n "$recorded" ] && [ "$(results_folder)" = "$recorded" ]; then
    cp "$work/$1".{output,result} "$recorded"
  elif [ -n "$recorded" ]; then
    echo "test: the result of $1 is not recorded, because the sources have changed" >&2
  fi
}

# Most suites mostly wait, so a run of all suites keeps the cores busy with cargo and the simulator in the background. Cargo locks
# its directory meanwhile, which is why the suites are given binaries that are already built.
is_wanted() { [[ " ${selected[*]} " == *" $1 "* ]] && [ -z "$(get result "$1")" ]; }
# in_background NAME COMMAND…
in_background() {
  touch "$work/$1.log"
  "${@:2}" >"$work/$1.log" 2>&1 &
  put job "$1" $!
}
# Follows the output of a background job to its end, and returns its status. There may be no such job.
finish_job() {
  local status=0 job
  job=$(get job "$1")
  [ -n "$job" ] || return 0
  printf '\n== waiting for the background job "%s" (%s)\n' "$1" "$(date +%T)"
  if tail --version >/dev/null 2>&1; then
    tail --lines=+1 --follow --pid="$job" "$work/$1.log" | grep -av --line-buffered '^ *Executable ' || true
    wait "$job" || status=$?
  else
    # Only GNU's tail can end with a process.
    wait "$job" || status=$?
    grep -av '^ *Executable ' "$work/$1.log" || true
  fi
  put job "$1" ""
  return $status
}
# Only for a background job, whose process keeps the priority.
at_low_priority() {
  renice -n 19 -p "$(exec sh -c 'echo $PPID')" >/dev/null
  "$@"
}
# Runs the wanted suites of a stage of scripts/suites.sh, one after the other.
run_stage() {
  local name
  for name in "${selected[@]}"; do
    if [ "$(get stage "$name")" = "$1" ] && is_wanted "$name"; then run_suite "$name"; fi
  done
}
compile_tests_and_lint() {
  # After a compile error, the suite `rust` fails too.
  cargo test --workspace --tests --locked --no-run || true
  run_stage lints
}
build_and_compute() {
  # A suite repeats its build if that has failed here, and then fails itself.
  build_ahead || true
  run_stage computing
}

run_default_stages() {
  echo "test: building the binaries in the background"
  in_background binaries cargo build --locked "${as_tested[@]}" --bin ottla --bin chaos --bin sim --bin rust-example
  run_stage sources
  finish_job binaries
  binaries_are_built=true
  export OTTLA_BIN=${OTTLA_BIN:-$target/debug/ottla}

  in_background compiler at_low_priority compile_tests_and_lint
  run_stage binary
  finish_job compiler || true

  in_background simulator run_stage simulator
  run_stage cargo
  finish_job simulator || true
}

run_long_stages() {
  echo "test: building the release binary"
  # After a failure, each suite repeats the build and fails.
  build_release || true

  in_background computing at_low_priority build_and_compute
  run_stage long
  finish_job computing || true
}

if [ "$named" -gt 0 ]; then
  for name in "${selected[@]}"; do
    [ -n "$(get result "$name")" ] || run_suite "$name"
  done
else
  run_default_stages
  if $full; then run_long_stages; fi
fi

# A CI service may keep only the end of the output.
for name in "${selected[@]}"; do
  if grep -qs FAILED "$work/$name.result"; then
    printf '\n== %s failed\n' "$name"
    grep -aE -m 3 -A 25 '(FAIL|ERROR): |^---- .* ----$|^___+ .* ___+$' "$work/$name.output" || tail -n 60 "$work/$name.output"
  fi
done | cut -c 1-300

printf '\n== summary\n'
for name in "${selected[@]}"; do
  known=$(get result "$name")
  printf '%-16s %s\n' "$name" "${known:-$(cat "$work/$name.result" || echo FAILED)}"
done | tee "$work/summary"
echo "The run took $SECONDS s."
count() { grep -cE "^[^ ]+ +$1" "$work/summary" || true; }
echo "test: $(count passed) passed, $(count FAILED) failed, $(count skipped) skipped"
[ "$(count FAILED)" -eq 0 ] || exit 1
[ "$named" -eq 0 ] || [ "$(count skipped)" -eq 0 ] || exit 2
