#!/usr/bin/env bash
# The quick gate before each commit: formatting, lints, documentation and the tests of the crates that
# changed (and of those that use them). Reads only.
#
#   scripts/check.sh [--all | CRATE…]
#
# --all tests every crate. With names, only those crates are looked at: for a change that stays inside them.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. scripts/requirements.sh

if [ $# -gt 0 ] && [ "$1" != --all ]; then
  named=()
  for crate in "$@"; do named+=(--package "$crate"); done
  cargo fmt --check "${named[@]}"
  cargo clippy "${named[@]}" --all-targets --no-deps --locked --quiet -- -D warnings
  RUSTDOCFLAGS="-D warnings" cargo doc "${named[@]}" --no-deps --locked --quiet
  cargo test --locked --quiet "${named[@]}" --lib --bins
  echo "check: ok ($*)"
  exit
fi

cargo fmt --all --check
scripts/lint.sh
cargo clippy --workspace --all-targets --locked --quiet -- -D warnings
RUSTDOCFLAGS="-D warnings" cargo doc "${as_tested[@]}" --no-deps --locked --quiet

changed=$( (git diff --name-only HEAD; git diff --name-only 'HEAD~1' 2>/dev/null; git ls-files --others --exclude-standard) |
  sed -n 's#^crates/\([^/]*\)/.*#\1#p; s#^proto/.*#protocol-grpc#p' | sort -u)
# Each crate's tests run for a change in what it is built on too.
packages=()
in_dependency_order=(
  human-units record-filter
  protocol-grpc protocol security schemas schema-worker metadata tables record-validation transport properties kafka-client mirror storage
  replication tiering coordinator controller server import cli broker broker-{api,kafka,rest,lifecycle} ottla
)
for manifest in crates/*/Cargo.toml; do
  crate=$(basename "$(dirname "$manifest")")
  if [[ " ${in_dependency_order[*]} " != *" $crate "* ]]; then
    echo "check: add $crate to in_dependency_order in scripts/check.sh" >&2
    exit 1
  fi
done
for crate in "${in_dependency_order[@]}"; do
  case " $changed " in *protocol*) affected=all ;; esac
  if [ "${1:-}" = --all ] || [ "${affected:-}" = all ] || grep -qx "$crate" <<<"$changed"; then
    packages+=(--package "$crate")
    case $crate in
      human-units | record-filter) affected=all ;;
      security | schemas | metadata | transport | properties | kafka-client | record-validation | storage | server | cli | broker*) affected=all ;;
    esac
  fi
done
if [ ${#packages[@]} -gt 0 ]; then
  cargo test --locked --quiet "${packages[@]}" --lib --bins
fi
echo "check: ok"
