#!/usr/bin/env bash
# The time from the start of a test fixture to its first acknowledged record, beside Apache Kafka.
#
#   bench/fixture.sh [--rounds 5]        --help lists the other options
#
# OTTLA_BIN names a ready-made binary; without it the release build is used. Kafka's jars come from Maven Central.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cd "$root"
# shellcheck source=/dev/null
. scripts/requirements.sh
# shellcheck source=/dev/null
. bench/kafka/jars.sh
require java mvn
# shellcheck source=/dev/null
. tests/clients/venv.sh

target=${CARGO_TARGET_DIR:-$root/target}
if [ -z "${OTTLA_BIN:-}" ]; then
  cargo build --quiet --release --locked --package ottla
  export OTTLA_BIN=$target/release/ottla
fi
kafka=$target/bench/kafka-$(kafka_version bench/kafka/pom.xml)
fetch_jars bench/kafka/pom.xml "$kafka"
[ -z "${BENCH_PREPARE_ONLY:-}" ] || exit 0
PYTHONPATH=bench:fixtures/python PYTHONDONTWRITEBYTECODE=1 exec "${venv:?}/bin/python" -m compare.fixture --kafka "$kafka/libs" "$@"
