#!/usr/bin/env bash
# Tiered storage on a local S3 server: produce latency, the time to rebuild a broker, cold reads and memory.
#
#   bench/tiering.sh [--gigabytes 2 20] [--seconds 20]        --help lists the other options
#
# OTTLA_BIN and LOAD_BIN name ready-made binaries; without them the release builds are used.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=/dev/null
. bench/release-build.sh
require curl weed
[ -z "${BENCH_PREPARE_ONLY:-}" ] || exit 0
exec scripts/with-s3.sh python3 -m compare.tiering --ottla "${ottla:?}" --load "${load:?}" "$@"
