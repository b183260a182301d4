#!/usr/bin/env bash
# Runs one long scenario of share groups or streams groups, on clusters of its own on loopback.
#
#   tests/queues/run.sh NAME [arguments…]      runs NAME.py of this folder; --help lists its arguments
#
# OTTLA_BIN names a ready-made binary; without it a development build is used.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
name=${1:?name a scenario: one of the Python files in tests/queues}
shift

# The client tests' runner installs the clients and Kafka's jars.
tests/clients/run.sh --script /dev/null
QUEUE_PROGRAMS=$(mktemp -d)
trap 'rm -rf "$QUEUE_PROGRAMS"' EXIT
javac --release 17 -d "$QUEUE_PROGRAMS" -cp "${CARGO_TARGET_DIR:-target}/test-clients/java/*" tests/queues/java/*.java
QUEUE_PROGRAMS=$QUEUE_PROGRAMS PYTHONPATH=$PWD/tests/clients tests/clients/run.sh --script "tests/queues/$name.py" "$@"
