#!/usr/bin/env bash
# Installs Testcontainers for Java and for Python. It needs the network, which run.sh may not have.
#
#   tests/deploy/kafka-image/prepare.sh DIRECTORY
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=/dev/null
. "$here/../../../scripts/requirements.sh"
require busybox nc.openbsd python3 javac mvn
provide_venv "$1/venv" "$here/requirements.txt"
again mvn --quiet --batch-mode --file "$here/pom.xml" dependency:build-classpath "-Dmdep.outputFile=$1/classpath"
