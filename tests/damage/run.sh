#!/usr/bin/env bash
# Damages the files of real clusters, and checks that no acknowledged record is lost.
#
#   tests/damage/run.sh [unittest arguments…]    the tests of single faults
#   tests/damage/run.sh matrix [arguments…]      every kind of file with every kind of damage; --help lists the arguments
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
if [ "${1:-}" = matrix ]; then
  exec "${venv:?}/bin/python" tests/damage/matrix.py "${@:2}"
fi
exec "$venv/bin/python" -m unittest discover --verbose --start-directory tests/damage "$@"
