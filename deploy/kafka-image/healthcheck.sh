#!/bin/bash
# Checks the node with the file and the variables that it was started with. A start script may have changed both.
set -eu

for process in /proc/[0-9]*; do
  mapfile -d '' arguments 2>/dev/null <"$process/cmdline" || continue
  [[ ${arguments[0]:-} == *ottla && ${arguments[1]:-} == server ]] || continue
  mapfile -d '' variables <"$process/environ"
  cd "$process/cwd"
  env "${variables[@]}" ottla healthcheck --server-pid "${process#/proc/}"
  exit
done
# A container that only runs tools must not fail `docker compose up --wait`. One whose node has ended has stopped too.
echo "no node runs in this container"
