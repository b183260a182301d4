#!/usr/bin/env bash
# Tests ottla.metrics.kafka.names.enable in private namespaces. It needs root.
#
#   tests/deploy/kafka-metrics.sh names     compares the series with a real Kafka's, and lists those without an equivalent
#   tests/deploy/kafka-metrics.sh alerts    causes faults while a Prometheus evaluates alerts that were written for Kafka
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
# shellcheck source=/dev/null
. "$root/scripts/requirements.sh"
if [[ $* != names && $* != alerts ]]; then
  echo "usage: tests/deploy/kafka-metrics.sh names | alerts" >&2
  exit 2
fi
target=${CARGO_TARGET_DIR:-$root/target}
require root ip python3
require_ottla
export PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1

if [ "$1" = alerts ]; then
  require_prometheus prometheus "$target/prometheus"
  exec python3 "$root/tests/deploy/kafka_alerts.py"
fi

require mvn
version=1.0.1
export JMX_EXPORTER=$target/jmx-exporter/jmx_prometheus_javaagent-$version.jar
[ -e "$JMX_EXPORTER" ] || again mvn --quiet --batch-mode dependency:copy \
  -Dartifact=io.prometheus.jmx:jmx_prometheus_javaagent:$version -DoutputDirectory="$target/jmx-exporter"
PYTHONPATH=$root/tests/clients exec "$root/tests/clients/run.sh" --script tests/deploy/kafka_names.py
