#!/usr/bin/env bash
# Runs released_data.py, which describes its arguments. OTTLA_BIN names a binary to use instead of a development build.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$root"
# shellcheck source=/dev/null
. scripts/requirements.sh
# shellcheck source=/dev/null
. tests/clients/venv.sh
require_ottla
PYTHONPATH=tests/damage exec "${venv:?}/bin/python" -B tests/upgrade/released_data.py "$@"
