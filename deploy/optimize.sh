#!/usr/bin/env bash
# Builds the static binary with link-time and profile-guided optimisation, for DEPLOY_BINARY of the image and package scripts.
#
#   deploy/optimize.sh [STAGE…]     default: all three; prints the path of the last stage's result
#
#   instrument   builds a binary that counts which code runs
#   train        runs that binary under the benchmarks' loads, and merges the counts into a profile
#   build        builds the binary with that profile
#
# LOAD_BIN names a build of bench/load to use instead of building one. TRAINING_PORT is the first of 40 ports (15092).
# TRAINING_SECONDS is the length of each short load (3). The keyed loads take twenty times as long in total.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=/dev/null
. "$root/scripts/requirements.sh"
# shellcheck source=deploy/architecture.sh
. "$root/deploy/architecture.sh"
target=$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")
instrumented=$target/pgo/ottla-instrumented
profile=$target/pgo/ottla.profdata
export CARGO_TARGET_DIR=$target

fail() {
  echo "optimize: $*" >&2
  exit 2
}

# compile RUSTFLAGS LEVEL: prints the binary's path. The last crate's optimisation level drives all link-time code generation.
compile() {
  env -u DEPLOY_BINARY -u DEPLOY_CONTEXT -u CARGO_ENCODED_RUSTFLAGS DEPLOY_PROFILE=optimized RUSTFLAGS="$1" \
    "$root/deploy/build-image.sh" --binary -C "opt-level=$2"
}

stage_instrument() {
  # The counters are placed before linking, so the quickest code generation will do.
  result=$(compile "-C profile-generate" 0)
  # The last stage builds to the same path.
  install -D "$result" "$instrumented"
  result=$instrumented
}

stage_train() {
  [ -x "$instrumented" ] || fail "$instrumented is missing; run the stage 'instrument' first"
  [ -n "${LOAD_BIN:-}" ] || cargo build --quiet --release --locked --package load --manifest-path "$root/Cargo.toml" >&2
  PYTHONPATH="$root" PYTHONDONTWRITEBYTECODE=1 python3 -m bench.compare.training --ottla "$instrumented" --out "$profile" \
    --load "${LOAD_BIN:-$target/release/load}" --llvm-profdata "$(llvm_profdata)" \
    --seconds "${TRAINING_SECONDS:-3}" --base-port "${TRAINING_PORT:-15092}" >&2
  result=$profile
}

stage_build() {
  [ -s "$profile" ] || fail "$profile is missing; run the stage 'train' first"
  # The package's own level would optimise the whole program for size.
  result=$(compile "-C profile-use=$profile" 3)
}

[ $# -gt 0 ] || set -- instrument train build
tools=(cargo)
for stage; do
  case $stage in
    instrument | build) ;;
    train) tools+=(llvm-tools python3 go) ;;
    -h | --help) exec sed -n '2,11s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" ;;
    *) fail "unknown stage '$stage'; use instrument, train or build" ;;
  esac
done
if $is_cross; then fail "DEPLOY_ARCH=$DEPLOY_ARCH is a cross build, but training runs the binary; build on such a machine"; fi
[[ $target != *[[:space:]]* ]] || fail "RUSTFLAGS cannot name a file in '$target'; set CARGO_TARGET_DIR to a path without spaces"
[[ -z ${LOAD_BIN:-} || -x $LOAD_BIN ]] || fail "LOAD_BIN=$LOAD_BIN is not executable; name a build of bench/load, or unset it"
require "${tools[@]}"
for stage; do
  echo "optimize: $stage" >&2
  "stage_$stage"
done
echo "$result"
