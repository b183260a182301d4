#!/bin/bash
# Runs the scripts in /docker-entrypoint-initdb.d. As in Bitnami's image, they run before the node starts, once for each volume.
set -e
shopt -s nullglob

done_marker=${KAFKA_VOLUME_DIR:-/bitnami/kafka}/.user_scripts_initialized
scripts=(/docker-entrypoint-initdb.d/*.sh)
if [ ${#scripts[@]} -eq 0 ] || [ -e "$done_marker" ]; then exit 0; fi
# shellcheck source=/dev/null
. /opt/bitnami/scripts/libkafka.sh
for script in "${scripts[@]}"; do
  info "running $script"
  # shellcheck source=/dev/null
  if [ -x "$script" ]; then "$script"; else (. "$script"); fi
done
touch "$done_marker" || warn "the init scripts will run again at the next start"
