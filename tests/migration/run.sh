#!/usr/bin/env bash
# Moves data and clients between real Kafka clusters and Ottla.
#
#   tests/migration/run.sh [SCENARIO…]        the default is all scenarios
#
#   VERSION:LAYOUT        Imports a stopped Kafka cluster, starts Kafka again on its old directories, and exports Ottla's records
#                         back. LAYOUT is single (one node), combined (three nodes with both roles) or dedicated (one controller
#                         and two brokers). Brokers of the last two have two log directories each.
#   VERSION:same_address  Copies one node over a mirror link, and gives Ottla its address. Java and librdkafka clients continue.
#   VERSION:under_load    Moves a Streams application, a KIP-848 group and an idempotent producer from three brokers over a mirror
#                         link, with a broker killed on each side. Then runs `ottla mirror verify`, also on an altered batch.
#   VERSION:round_trip    Moves one node to Ottla, to a standby and back, and back to Kafka. Compares records, positions and
#                         rights after each move.
#   VERSION:groups        Gives groups random histories before and after an import, and lets Kafka load their export.
#   disaster_recovery     Fails over, fails back and reverses between two Ottla clusters under load.
#
# Kafka's jars come from Maven Central. OTTLA_BIN names a binary to use instead of a development build.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$root"
# shellcheck source=/dev/null
. scripts/requirements.sh
# shellcheck source=/dev/null
. bench/kafka/jars.sh
require java javac mvn openssl python3

target=${CARGO_TARGET_DIR:-$root/target}
[ $# -gt 0 ] || set -- 4.4.0:single 4.4.0:dedicated 3.9.1:combined 4.4.0:same_address 4.4.0:under_load 4.4.0:round_trip 4.4.0:groups disaster_recovery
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

export PYTHONPATH=tests/migration PYTHONDONTWRITEBYTECODE=1
for scenario in "$@"; do
  echo "== $scenario"
  if [ "$scenario" = disaster_recovery ]; then
    "$python" -m live.disaster_recovery "$OTTLA_BIN"
    continue
  fi
  kafka=$target/bench/kafka-${scenario%:*}
  fetch_jars bench/kafka/pom.xml "$kafka" -Dkafka.version="${scenario%:*}"
  case ${scenario#*:} in
    same_address) "$python" -m live.same_address "$OTTLA_BIN" "$kafka/libs" ;;
    round_trip | groups)
      module=live.round_trip
      [ "${scenario#*:}" = round_trip ] || module=offline.group_histories
      # Earlier versions of the tool cannot reset a share group to an offset.
      again mvn --batch-mode --quiet --file bench/kafka/pom.xml dependency:copy \
        -Dartifact="org.apache.kafka:kafka-tools:${scenario%:*}" -DoutputDirectory="$kafka/tools"
      OTTLA_BIN=$OTTLA_BIN PYTHONPATH=$PYTHONPATH:tests "$python" -m "$module" "$kafka/libs/*:$kafka/tools/*"
      ;;
    under_load)
      clients=$target/bench/kafka-tools-$(kafka_version tests/clients/java/pom.xml)
      fetch_jars tests/clients/java/pom.xml "$clients"
      "$python" -m live.under_load "$OTTLA_BIN" "$kafka/libs" "$clients/libs"
      ;;
    *) "$python" -m offline "$OTTLA_BIN" "$kafka/libs" "${scenario#*:}" ;;
  esac
done
