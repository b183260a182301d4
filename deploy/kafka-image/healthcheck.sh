#!/bin/bash
# Checks the node with the file and the variables that it was started with. A start script may have changed both.
set -eu

for process in /proc/[0-9]*; do
  mapfile -d '' arguments 2>/dev/null <"$process/cmdline" || continue
  [[ ${arguments[0]:-} == *ottla && ${arguments[1]:-} == server ]] || continue
  cd "$process/cwd"
  mapfile -d '' variables <"$process/environ"
  set -- "${process#/proc/}"
  # The variables contain passwords, so only a builtin may get them as arguments. It skips names that a script cannot set.
  export "${variables[@]}" >/dev/null 2>&1 || true
  /usr/bin/ottla healthcheck --server-pid "$1"
  exit
done
# A container that only runs tools must not fail `docker compose up --wait`. One whose node has ended has stopped too.
echo "no node runs in this container"
