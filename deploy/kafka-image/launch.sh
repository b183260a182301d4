#!/bin/bash
# Starts the node. `ottla server` reads the KAFKA_* variables and formats an empty volume.
set -eu
/etc/kafka/docker/init-scripts

# The image's properties files contain only comments. One that has settings was mounted or edited.
for file in /etc/kafka/{kafka,server}.properties /etc/kafka/kraft/server.properties /opt/kafka/config/{,kraft/}server.properties; do
  if grep -qsE '^[[:space:]]*[^#![:space:]]' "$file"; then
    exec /usr/bin/kafka-server-start "$file" "$@"
  fi
done
exec /usr/bin/kafka-server-start "$@"
