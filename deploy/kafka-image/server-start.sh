#!/bin/bash
# kafka-server-start [-daemon] [FILE] [--override KEY=VALUE]…
set -eu

if [ "${1:-}" = -daemon ]; then
  logs=${LOG_DIR:-/var/log/kafka}
  mkdir -p "$logs"
  setsid "$0" "${@:2}" </dev/null >>"$logs/kafkaServer.out" 2>&1 &
  exit
fi
# Liveness probes look for Kafka's main class with `pgrep -f`.
exec -a kafka.Kafka/ottla ottla server "$@"
