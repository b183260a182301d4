#!/usr/bin/env bash
# Installs Testcontainers for Java and for Python. It needs the network, which run.sh may not have.
#
#   tests/deploy/kafka-image/prepare.sh DIRECTORY
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=/dev/null
. "$here/../../../scripts/requirements.sh"
require busybox nc.openbsd python3 javac mvn
python3 -c 'import ensurepip' 2>/dev/null || require python3-venv
[ -d "$1/venv" ] || python3 -m venv "$1/venv"
again "$1/venv/bin/pip" install --quiet --disable-pip-version-check --requirement "$here/requirements.txt"
again mvn --quiet --batch-mode --file "$here/pom.xml" dependency:build-classpath "-Dmdep.outputFile=$1/classpath"
