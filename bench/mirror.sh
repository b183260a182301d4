#!/usr/bin/env bash
# The throughput and CPU cost of a mirror link, beside MirrorMaker 2 and beside producing the same data.
#
#   bench/mirror.sh [--gigabytes 2] [--rounds 2]        --help lists the other options
#
# OTTLA_BIN names a ready-made binary; without it the release build is used. Kafka's jars come from Maven Central.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=/dev/null
. scripts/requirements.sh
# shellcheck source=/dev/null
. bench/kafka/jars.sh
require java mvn python3

target=${CARGO_TARGET_DIR:-$PWD/target}
if [ -z "${OTTLA_BIN:-}" ]; then
  cargo build --quiet --release --locked --package ottla
  OTTLA_BIN=$target/release/ottla
fi
kafka=$target/bench/kafka-$(kafka_version bench/kafka/pom.xml)
tools=$target/bench/kafka-tools-$(kafka_version tests/clients/java/pom.xml)
fetch_jars bench/kafka/pom.xml "$kafka"
fetch_jars tests/clients/java/pom.xml "$tools"
[ -z "${BENCH_PREPARE_ONLY:-}" ] || exit 0
PYTHONPATH=bench PYTHONDONTWRITEBYTECODE=1 exec python3 -m compare.mirror --ottla "$OTTLA_BIN" --kafka "$kafka/libs" \
  --tools "$tools/libs" "$@"
