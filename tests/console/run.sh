#!/usr/bin/env bash
# The web console as a user has it: a headless Chromium, three brokers and three controllers, a leader killed while one
# looks.
#
#   tests/console/run.sh [--short | --full | --keycloak]
#
# --short only loads the console, tries requests from another site and signs in, with one controller; scripts/test.sh runs this form.
# --keycloak only tests single sign-on with a real Keycloak, which needs Java and Maven.
# --full looks for one record among a million instead of 100,000. OTTLA_BIN names a binary to use instead
# of a development build, CHROMIUM a browser. PICTURES names a folder for pictures of what was seen.
# CONSOLE_DIST names a build of the console to test instead of the one in the binary, which spares a Rust build.
# --full tests single sign-on on a cluster of its own.
# --full also runs a real Kafka Connect worker on a cluster of its own, which needs Java and Maven, and a cluster that teams share.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$root"
. scripts/requirements.sh
require node kill
browser=${CHROMIUM:-$(type -P chromium || true)}
if [ -z "$browser" ]; then
  require chromium
  browser=$(type -P chromium)
fi
export CHROMIUM=$browser
export CONSOLE_RECORDS=100000
# The part that kills brokers is last.
parts=(looks keyboard records groups schemas smoke other_site audit device_login providers incidents faults)
controllers=3
case ${1:-} in
  --full) CONSOLE_RECORDS=1000000 parts+=(sign_in connect teams team_connectors) ;;
  --short) parts=(smoke other_site providers) controllers=1 ;;
  --keycloak) ;;
  "") ;;
  *) echo "unknown argument $1; use --short, --full or --keycloak" >&2 && exit 2 ;;
esac
if [ -z "${OTTLA_BIN:-}" ]; then
  require cargo cc
  cargo build --quiet "${as_tested[@]}" --bin ottla --locked
  OTTLA_BIN="${CARGO_TARGET_DIR:-$root/target}/debug/ottla"
fi
export OTTLA_BIN
(cd tests/console && again npm ci --silent)
[ "${1:-}" != --keycloak ] || exec node --test --test-reporter=spec tests/console/keycloak.test.mjs

work=$(mktemp -d)
# shellcheck disable=SC2317  # the trap calls it
finish() {
  status=$?
  if [ -d "$work/data/pids" ]; then
    [ "$status" -eq 0 ] || grep -hE ' (WARN|ERROR) ' "$work"/data/logs/*.log | tail -n 40 >&2 || true
    scripts/stop-cluster.sh --data "$work/data" || true
  fi
  rm -rf "$work" || true
  exit "$status"
}
trap finish EXIT
base_port=$(node tests/console/free_ports.mjs)
export CLUSTER_DATA="$work/data" CLUSTER_PORT="$base_port"
scripts/start-cluster.sh --data "$CLUSTER_DATA" --base-port "$base_port" --controllers "$controllers" >/dev/null
failed=0
# A KafkaJS client may keep reconnecting after its test.
for part in "${parts[@]}"; do
  node --test --test-force-exit --test-reporter=spec "tests/console/$part.test.mjs" || failed=1
done
exit "$failed"
