#!/usr/bin/env bash
# Runs one check of the schema registry against a new cluster of three brokers on loopback.
#
#   tests/schemas/run.sh serializers          stock serializers write, evolve and read while brokers are killed
#   tests/schemas/run.sh verdicts             independent libraries confirm the verdicts on random changes (SEED)
#   tests/schemas/run.sh lookup               the cost of a lookup by id with 100,000 schemas, and of a console request
#   tests/schemas/run.sh confluent CHECKOUT   the registry tests of confluent-kafka-python
#   tests/schemas/run.sh karapace CHECKOUT    the registry tests of Karapace
#
# OTTLA_BIN names a binary to use instead of a development build. For the last two checks, PYTHON names an interpreter that has
# pytest and their packages: `confluent-kafka[avro,json,protobuf]` and trivup, or Karapace's own dependencies on Python 3.12.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
check=${1:?name a check: serializers, verdicts, lookup, confluent or karapace}
# shellcheck source=/dev/null
. "$root/scripts/requirements.sh"
# shellcheck source=/dev/null
. "$root/tests/clients/venv.sh"
python=${PYTHON:-${venv:?}/bin/python}
require_ottla

work=$(mktemp -d)
trap '"$root/scripts/stop-cluster.sh" --data "$work/data" || true; rm -rf "$work"' EXIT
port=$(PYTHONPATH=$root/tests/clients "$python" -B -c 'import own_cluster; print(own_cluster.free_base_port())')
"$root/scripts/start-cluster.sh" --controllers 1 --data "$work/data" --base-port "$port" >/dev/null
export CLUSTER_DATA=$work/data CLUSTER_PORT=$port PYTHONDONTWRITEBYTECODE=1
export BROKERS=127.0.0.1:$port SR_URL=http://127.0.0.1:$((port + 1))

case $check in
  serializers | verdicts | lookup)
    PYTHONPATH=$root/tests "$python" -m "schemas.$check"
    ;;
  confluent)
    cd "${2:?name the checkout}"
    # One test starts Confluent 7.0.1 unless it is given a cluster.
    BROKERS_7_0_1=$BROKERS SR_URL_7_0_1=$SR_URL "$python" -m pytest -q --tb=short tests/integration/schema_registry/_sync "${@:3}"
    ;;
  karapace)
    cd "${2:?name the checkout}"
    PYTHONPATH=$PWD:$PWD/src:$root/tests "$python" -m pytest -q --tb=short -o addopts= --import-mode=importlib --noconftest \
      -p schemas.karapace_fixtures \
      tests/integration/test_{schema,schema_protobuf,schema_avro_references,jsonschema,dependencies_compatibility_protobuf}.py "${@:3}"
    ;;
  *)
    echo "unknown check $check" >&2
    exit 2
    ;;
esac
