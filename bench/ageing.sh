#!/usr/bin/env bash
# Ages one node of Ottla or Apache Kafka through the Kafka protocol, and measures what that costs.
#
#   bench/ageing.sh FOLDER [--kafka] [--scale 0.1]        --help lists the phases and the other options
#   bench/ageing.sh --report FOLDER…                      the results of several runs in one table
#
# OTTLA_BIN and LOAD_BIN name ready-made binaries; without them the release build is used.
# Relative paths begin at the repository's root.
# Exit codes: 0 everything was measured, 1 a phase failed or timed out, 2 wrong usage.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=/dev/null
. bench/release-build.sh
# shellcheck source=/dev/null
. bench/kafka/jars.sh
root=$PWD
# shellcheck source=/dev/null
. tests/clients/venv.sh
require strace unshare

kafka=${target:?}/bench/kafka-$(kafka_version bench/kafka/pom.xml)
if [[ " $* " == *" --kafka "* ]]; then
  require java javac mvn
  fetch_jars "$PWD/bench/kafka/pom.xml" "$kafka"
fi
OTTLA_BIN=${ottla:?} LOAD_BIN=${load:?} KAFKA_JARS=$kafka/libs PYTHONPATH=$root:$root/tests/system \
  exec "${venv:?}/bin/python" -m bench.ageing "$@"
