#!/usr/bin/env bash
# Tests tiered storage as a backup, with real processes and stock clients.
#
#   tests/tiering/run.sh                  a sample
#   tests/tiering/run.sh faults [NAME…]   ownership, restores, lost stores, mirrors and deadlines, or the named unittest cases
#   tests/tiering/run.sh credentials      keys, tokens and workload identities against mocks, in a namespace with only loopback
#   tests/tiering/run.sh servers          SeaweedFS and Azurite over TLS on loopback
#   tests/tiering/run.sh overhead         measures what cuts and verified evictions cost
#   tests/tiering/run.sh image IMAGE      a container of IMAGE tiers to an https store
#
# OTTLA_BIN names a binary to use instead of a development build, and PYTHON an interpreter that has the clients.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$root"
# shellcheck source=/dev/null
. scripts/requirements.sh
# shellcheck source=/dev/null
[ -n "${PYTHON:-}" ] || . tests/clients/venv.sh
require openssl
export PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1 PYTHONPATH=tests/tiering:tests/damage
unittest=("${PYTHON:-${venv:?}/bin/python}" -m unittest --verbose)
[ "${1:-}" = image ] || require_ottla

case ${1:-sample} in
  sample) DISASTERS=1 exec "${unittest[@]}" test_bank test_ownership.Clones.test_a_clone_deletes_nothing ;;
  overhead) exec "${unittest[0]}" tests/tiering/overhead.py ;;
  faults)
    require user-namespaces
    [ $# -gt 1 ] || set -- faults test_ownership test_restore test_store test_guarantees test_mirrors test_bank
    exec "${unittest[@]}" "${@:2}"
    ;;
  credentials)
    require ip user-namespaces
    exec unshare --map-root-user --net sh -c 'ip link set lo up && exec "$@"' sh "${unittest[@]}" test_credentials
    ;;
  servers)
    require weed node curl
    azurite=${CARGO_TARGET_DIR:-$root/target}/azurite
    PATH=$PATH:$azurite/node_modules/.bin
    has azurite-blob || again npm install --silent --ignore-scripts --prefix "$azurite" azurite@3.35.0
    exec "${unittest[@]}" test_servers
    ;;
  image) IMAGE=${2:?name the image} exec "${unittest[@]}" test_image ;;
  *)
    echo "unknown part $1" >&2
    exit 2
    ;;
esac
