#!/usr/bin/env bash
# Runs the tests of the Spring Boot application. Arguments go to Maven.
#
# OTTLA_BIN names a binary to use instead of a development build.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
cd "$root"
# shellcheck source=/dev/null
. scripts/requirements.sh
require java javac mvn
require_ottla
# No JVM here runs long enough to gain from the optimising compiler.
export JDK_JAVA_OPTIONS="-XX:TieredStopAtLevel=1 ${JDK_JAVA_OPTIONS:-}"
exec mvn --batch-mode --no-transfer-progress --file tests/system/spring test "$@"
