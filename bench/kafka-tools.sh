#!/usr/bin/env bash
# Kafka's own performance tools against one node of Ottla, Apache Kafka or NATS JetStream, in alternating rounds.
#
#   bench/kafka-tools.sh --help
#
# Exit codes: 0 everything was measured, 1 a measurement failed (the others are saved), 2 the run could not begin.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=/dev/null
. "$root/scripts/requirements.sh"
require python3
# With BENCH_PREPARE_ONLY, the program only downloads and builds.
PYTHONPATH="$root/bench" PYTHONDONTWRITEBYTECODE=1 exec python3 -m compare.kafka_tools "$@"
