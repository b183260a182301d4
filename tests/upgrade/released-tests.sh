#!/usr/bin/env bash
# Runs a release's own command-line and HTTP tests against the new binary. corrected.toml lists the expected failures.
#
#   tests/upgrade/released-tests.sh [--commit COMMIT] [--build-only] [TEST…]
#
# The default is the last release, and all tests. OTTLA_BIN names a binary to use instead of a development build.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
# shellcheck source=/dev/null
. "$root/scripts/requirements.sh"
# shellcheck source=/dev/null
. "$root/tests/clients/venv.sh"
require cargo history openssl pgrep strace java javac mvn
require_ottla
exec "${venv:?}/bin/python" -B "$root/tests/upgrade/released_tests.py" --commit "${last_release:?}" "$@"
