#!/usr/bin/env bash
# Tests what deployments do to nodes: start scripts, second starts, probes, renewals and Kafka's tools.
#
#   tests/deployments/run.sh [unittest arguments…]
#
# OTTLA_BIN names a binary to use instead of a development build. The image's tests need root and BusyBox. The upgrade test needs
# the last release's binary in OTTLA_RELEASED_BIN.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$root"
# shellcheck source=/dev/null
. scripts/requirements.sh
# shellcheck source=/dev/null
. tests/clients/venv.sh
require_ottla
export PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1 PYTHONPATH=tests/damage:tests/clients
exec "${venv:?}/bin/python" -m unittest discover --verbose --start-directory tests/deployments "$@"
