#!/usr/bin/env bash
# Imports real Kafka clusters into Ottla, starts Kafka again on its old directories, and exports Ottla's records back.
#
#   tests/migration/run.sh [VERSION:LAYOUT…]
#
# LAYOUT is single (one node), combined (three nodes with both roles) or dedicated (one controller and two brokers).
# Brokers of the last two have two log directories each. The layout live instead copies one running node over a mirror
# link, and moves its running clients. The default is 4.4.0:single 4.4.0:dedicated 3.9.1:combined 4.4.0:live.
# Kafka's jars come from Maven Central. OTTLA_BIN names a binary to use instead of a development build.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$root"
# shellcheck source=/dev/null
. scripts/requirements.sh
require java javac mvn python3

target=${CARGO_TARGET_DIR:-$root/target}
[ $# -gt 0 ] || set -- 4.4.0:single 4.4.0:dedicated 3.9.1:combined 4.4.0:live
if [ -z "${OTTLA_BIN:-}" ]; then
  cargo build --quiet --bin ottla
  OTTLA_BIN=$target/debug/ottla
fi
python=$target/test-clients/bin/python
if [ ! -x "$python" ]; then
  python=$target/migration-clients/bin/python
  python3 -m venv "$target/migration-clients"
  again "$python" -m pip install --quiet --requirement tests/clients/requirements.txt
fi

for scenario in "$@"; do
  kafka=$target/bench/kafka-${scenario%:*}
  if [ ! -e "$kafka/complete" ]; then
    again mvn --batch-mode --quiet --file bench/kafka/pom.xml dependency:copy-dependencies \
      -Dkafka.version="${scenario%:*}" -DoutputDirectory="$kafka/libs"
    touch "$kafka/complete"
  fi
  echo "== Kafka ${scenario%:*}, ${scenario#*:}"
  arguments=(offline "$OTTLA_BIN" "$kafka/libs" "${scenario#*:}")
  [ "${scenario#*:}" != live ] || arguments=(live "$OTTLA_BIN" "$kafka/libs")
  PYTHONPATH=tests/migration PYTHONDONTWRITEBYTECODE=1 "$python" -m "${arguments[@]}"
done
