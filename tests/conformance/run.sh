#!/usr/bin/env bash
# Runs Apache Kafka's published integration tests against Ottla. README.md describes how, and --help lists the arguments.
#
#   tests/conformance/run.sh [--full | REGEX…]
#
# OTTLA_BIN names a binary to use instead of a development build.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=/dev/null
. scripts/requirements.sh
# shellcheck source=/dev/null
. bench/kafka/jars.sh
require java javac mvn python3 openssl ip user-namespaces
require_ottla

here=$PWD/tests/conformance
folder=$(realpath -m "${CARGO_TARGET_DIR:-target}/conformance")
cmp -s "$here/pom.xml" "$folder/pom.xml" || rm -rf "$folder"
# The excluded jars have older or second copies of classes and resources in the others.
fetch_jars "$here/pom.xml" "$folder" -DexcludeArtifactIds=bcprov-jdk15on,api-ldap-schema-data,logback-classic

# The adapter comes first, because it replaces four of Kafka's classes.
export CLASSPATH="$folder/classes:$here/resources:$folder/libs/*"
find "$here/src" -name '*.java' -exec javac -J-XX:TieredStopAtLevel=1 -proc:none -Xlint:all,-path,-classfile -Werror -d "$folder/classes" {} +
if [ ! -s "$folder/tests.txt" ]; then
  java -XX:TieredStopAtLevel=1 io.ottla.conformance.ListTests "$folder"/libs/kafka{_2.13,-server,-storage,-tools}-[0-9]*-test.jar >"$folder/tests.new"
  mv "$folder/tests.new" "$folder/tests.txt"
fi
exec python3 -B "$here/suite.py" --folder "$folder" "$@"
