#!/usr/bin/env bash
# Tests mirror links between clusters of one node: gaps, restored sources, promotions, failovers and reversals.
#
#   tests/mirroring/run.sh [unittest arguments…]
#
# OTTLA_BIN names a binary to use instead of a development build.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$root"
# shellcheck source=/dev/null
. scripts/requirements.sh
# shellcheck source=/dev/null
. tests/clients/venv.sh
require_ottla
export PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
exec "${venv:?}/bin/python" -m unittest discover --verbose --start-directory tests/mirroring "$@"
