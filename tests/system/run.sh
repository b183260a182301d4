#!/usr/bin/env bash
# Runs the system tests with pytest, on all cores. Paths are relative to this folder, and pyproject.toml lists the markers.
#
#   tests/system/run.sh -m 'not slow'              what CI runs
#   tests/system/run.sh tiering -k clone           any arguments of pytest; -n 0 -s runs one test at a time, with its output
#   tests/system/run.sh --isolated [ARGUMENT…]     the tests that need a network namespace with only loopback
#   tests/system/run.sh --module NAME [ARGUMENT…]  a program: storage.matrix, support.other_suites, schemas.lookup, tiering.overhead, tables.engines
#
# OTTLA_BIN names a binary to use instead of a development build. KEEP=1 keeps the nodes' files.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
# shellcheck source=/dev/null
. "$root/scripts/requirements.sh"
# shellcheck source=/dev/null
. "$root/tests/clients/venv.sh"
require_ottla
OTTLA_BIN=$(realpath "$OTTLA_BIN")
[ -z "${OTTLA_LAST_RELEASE_BIN:-}" ] || OTTLA_LAST_RELEASE_BIN=$(realpath "$OTTLA_LAST_RELEASE_BIN")
python=$(realpath "${venv:?}")/bin/python
export PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1 no_proxy="127.0.0.1,127.0.0.2,localhost${no_proxy:+,$no_proxy}"
cd "$root/tests/system"

# The tests of a class share their cluster, so they stay on one worker.
pytest=("$python" -m pytest --numprocesses auto --dist loadscope)
case ${1:-} in
  --module) exec "$python" -m "${@:2}" ;;
  --isolated)
    require ip user-namespaces
    SYSTEM_TESTS_ISOLATED=1 exec unshare --map-root-user --net sh -c 'ip link set lo up && exec "$@"' sh "${pytest[@]}" -m isolated "${@:2}"
    ;;
  *) exec "${pytest[@]}" "$@" ;;
esac
