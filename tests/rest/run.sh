#!/usr/bin/env bash
# Tests the REST Proxy API on clusters of its own on loopback. Further arguments go to pytest.
#
#   tests/rest/run.sh api                 formats, consumers, permissions and limits, beside stock clients
#   tests/rest/run.sh failover            killed brokers, also behind nginx and in a group with a Java consumer
#   tests/rest/run.sh karapace CHECKOUT   the REST tests of Karapace
#
# OTTLA_BIN names a binary to use instead of a development build. For the last check, PYTHON names an interpreter that has
# Karapace's dependencies, pytest, filelock, psutil and requests.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
check=${1:?name a check: api, failover or karapace}
# shellcheck source=/dev/null
. "$root/scripts/requirements.sh"
# shellcheck source=/dev/null
. "$root/tests/clients/venv.sh"
require_ottla
export PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=$root/tests:$root/tests/system:$root/tests/clients no_proxy='*'
pytest=("${PYTHON:-${venv:?}/bin/python}" -m pytest -q --tb=short -p no:cacheprovider)

case $check in
  api)
    "${pytest[@]}" "$root"/tests/rest/test_{produce,consumers,access}.py "${@:2}"
    ;;
  failover)
    require nginx java
    if [ -z "${KAFKA_JARS:-}" ]; then
      # The client tests' runner installs Kafka's jars.
      "$root/tests/clients/run.sh" --script /dev/null
      export KAFKA_JARS=${venv:?}/java
    fi
    "${pytest[@]}" -s "$root/tests/rest/test_failover.py" "${@:2}"
    ;;
  karapace)
    cd "${2:?name the checkout}"
    PYTHONPATH=$PWD:$PWD/src:$PYTHONPATH "${pytest[@]}" -o addopts= --import-mode=importlib --noconftest \
      -p schemas.karapace_fixtures -p rest.karapace_fixtures tests/integration/kafka_rest_apis "${@:3}"
    ;;
  *)
    echo "unknown check $check" >&2
    exit 2
    ;;
esac
