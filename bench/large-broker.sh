#!/usr/bin/env bash
# Imitates a broker with 16 cores that stores 1 GB/s, with ten times its waits at a tenth of its rate. Needs root.
#
#   bench/large-broker.sh --help
#
# OTTLA_BIN names a ready-made binary; without it the release build is used.
# Exit codes: 0 the brokers kept up, 1 they fell behind, 2 the run failed.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=/dev/null
. "$root/scripts/requirements.sh"
require python3 root losetup mkfs.ext4
# With BENCH_PREPARE_ONLY, the program only downloads and builds.
PYTHONPATH="$root" PYTHONDONTWRITEBYTECODE=1 exec python3 -m bench.capacity.large_broker "$@"
