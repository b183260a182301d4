#!/usr/bin/env bash
# Tests of what deploy/ ships, with real processes in namespaces of their own. As root, by hand.
#
#   tests/deploy/run.sh alerts [FAULT…]          causes each alert's fault while a Prometheus watches
#   tests/deploy/run.sh runbooks                 follows docs/secure-cluster.md under systemd; DEPLOY_BINARY names a static binary
#   tests/deploy/run.sh chart                    the same as tests/kubernetes/run.sh
#
# OTTLA_BIN names a binary to use instead of a development build; for `alerts` a dynamic one, which faketime needs.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
. "$root/scripts/requirements.sh"
what=${1:-}
if [[ ! $what =~ ^(alerts|chart|runbooks)$ ]] || [ "$(id -u)" -ne 0 ]; then
  sed -n '2,8s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
  exit 2
fi
shift
[ "$what" != chart ] || exec "$root/tests/kubernetes/run.sh" "$@"
target=${CARGO_TARGET_DIR:-$root/target}
require python3 ip
export PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
if [ "$what" = runbooks ]; then
  # The package of systemd-analyze is systemd.
  require systemd-analyze openssl
  packages=$(mktemp -d)
  trap 'rm -rf "$packages"' EXIT
  "$root/scripts/package.sh" "$packages" >/dev/null
  PYTHONPATH=$root/tests/system python3 "$root/tests/deploy/runbooks.py" "$packages"/*.deb
  exit
fi
. "$root/tests/clients/venv.sh"
if [ -z "${OTTLA_BIN:-}" ]; then
  require cargo cc make
  cargo build --quiet "${as_tested[@]}" --bin ottla --locked --manifest-path "$root/Cargo.toml"
  OTTLA_BIN=$target/debug/ottla
fi
export OTTLA_BIN

if [ "$what" = alerts ]; then
  require nm strace faketime
  export PYTHONPATH=$root/tests/clients
  require_prometheus prometheus "$target/prometheus"
fi
exec "$venv/bin/python" "$root/tests/deploy/$what.py" "$@"
