#!/usr/bin/env bash
# The brokers' processor time for the main workloads, against an earlier commit: more than 5 % above it fails.
#
#   bench/gate.sh [COMMIT | BINARY] [--seconds 10] [--warm-up-seconds 2] [--rounds 3] [--concurrent] [--rows WORKLOAD…]
#
# COMMIT is HEAD~1 unless another is named; it is built in target/bench/before. For a quiet machine, not for CI.
set -euo pipefail
before=HEAD~1
if [ $# -gt 0 ] && [[ $1 != -* ]]; then
  before=$1
  shift
fi
[ ! -f "$before" ] || before=$(realpath "$before")
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=bench/release-build.sh
. bench/release-build.sh

if [ ! -f "$before" ]; then
  commit=$(git rev-parse --quiet --verify "$before^{commit}") || {
    echo "gate: $before is neither a commit nor a binary" >&2
    exit 2
  }
  clone=$target/bench/before
  [ -d "$clone" ] || git clone --quiet --shared --no-checkout . "$clone"
  git -C "$clone" checkout --quiet --detach "$commit"
  echo "building $commit…" >&2
  cargo build --quiet --release --locked --package ottla --manifest-path "$clone/Cargo.toml" --target-dir "$clone/target"
  before=$clone/target/release/ottla
fi
[ -z "${BENCH_PREPARE_ONLY:-}" ] || exit 0
exec python3 -m compare.gate --before "$before" --ottla "$ottla" --load "$load" "$@"
