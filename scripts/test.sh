#!/usr/bin/env bash
# Installs what the tests need and runs them: formatting, lints, documentation, every crate's tests, and real clients, a
# browser and faults against real processes. docs/internals/testing.md lists the suites that it leaves out.
#
#   scripts/test.sh
#
# The property tests try the same histories each time, and coordinators die at the same moments, so that what passes here
# passes elsewhere. For others:
#
#   PROPTEST_RNG_SEED=$RANDOM PROPTEST_CASES=2000 cargo test -p storage
#   tests/clients/run.sh
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. scripts/requirements.sh
require cargo cc make kcat kill faketime node npm openssl java

export PROPTEST_RNG_SEED="${PROPTEST_RNG_SEED:-1}"
export CLIENTS_SEED="${CLIENTS_SEED:-1}"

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

step() {
  echo
  echo "== $* ($(date +%T))"
}
step formatting
cargo fmt --all --check
step lints
scripts/lint.sh
step "the console's pages: types, lints, tests, and that dist/ is what they make"
(cd console && again npm ci --silent && npm run --silent check)
(cd tests/console && ../../console/node_modules/.bin/biome lint --error-on-warnings .)
step "the benchmark's tables"
python3 -B -m unittest --quiet bench.compare.headline.test_report
step "alert rules"
deploy/check.sh rules
step "tests of every crate"
# In two halves at a time: many of them wait for most of their time.
cargo test --workspace --locked --no-run
later=$(mktemp)
cargo test --workspace --locked --test '[!a-g]*' >"$later" 2>&1 &
half=$!
# Who interrupts this script means both.
trap 'pkill -P "$half" || true; kill "$half" || true; rm -f "$later"' EXIT
trap 'exit 1' INT TERM
status=0
cargo test --workspace --locked --lib --bins --test '[a-g]*' || status=$?
wait "$half" || status=$?
trap - EXIT INT TERM
cat "$later"
rm -f "$later"
[ "$status" -eq 0 ] || exit "$status"
step "tiered storage on an S3 server"
scripts/with-s3.sh cargo test --workspace --locked --test replicas_move -- --ignored tiered_storage
# The next suites mostly wait, so clippy and rustdoc use the idle CPU time. Cargo locks its directory meanwhile, which is why the
# suites are given the binaries that the tests have built.
built=${OTTLA_BIN:-${CARGO_TARGET_DIR:-$PWD/target}/debug/ottla}
STORAGE_TESTS_BIN=$(cargo test --workspace --locked --lib --no-run --color never 2>&1 | sed -n 's/.*(\(.*\/storage-[0-9a-f]*\))$/\1/p')
export STORAGE_TESTS_BIN
lint_output=$(mktemp)
(
  nice -n 19 cargo clippy --workspace --all-targets --locked -- -D warnings
  RUSTDOCFLAGS="-D warnings" nice -n 19 cargo doc "${as_tested[@]}" --no-deps --locked --quiet
  nice -n 19 cargo test --workspace --locked --doc
) >"$lint_output" 2>&1 &
lints=$!
trap 'pkill -P "$lints" || true; rm -f "$lint_output"' EXIT
trap 'exit 1' INT TERM
step "stock clients: confluent-kafka, kafka-python, aiokafka, kcat, Apache Kafka's Java tools"
OTTLA_BIN=$built tests/clients/run.sh
step "the console in a browser"
OTTLA_BIN=$built tests/console/run.sh --short
step "a running cluster, restarted node by node"
OTTLA_BIN=$built tests/upgrade/run.sh
step "the main job, small"
OTTLA_BIN=$built scripts/demo.sh --test
step "clippy and documentation"
wait "$lints" || status=$?
trap - EXIT INT TERM
cat "$lint_output"
rm -f "$lint_output"
[ "$status" -eq 0 ] || exit "$status"
step "faults, a short run"
scripts/chaos.sh --debug --seconds 30 --seed 1
step "faults: a loss that the checker must notice"
scripts/chaos.sh --debug --control
echo
echo "test: all passed"
