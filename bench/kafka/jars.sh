# shellcheck shell=bash
# Sourced in the repository's root, after scripts/requirements.sh.

# fetch_jars POM FOLDER [MAVEN_OPTION…]: copies the POM's dependencies from Maven Central to FOLDER/libs, unless
# the same POM has already filled it.
fetch_jars() {
  cmp -s "$1" "$2/pom.xml" && return
  rm -rf "$2/pom.xml" "$2/libs"
  again mvn --batch-mode --quiet --file "$1" dependency:copy-dependencies -DoutputDirectory="$2/libs" "${@:3}" >&2
  cp "$1" "$2/pom.xml"
}

# kafka_version POM: prints the Kafka version that the POM names.
kafka_version() {
  sed -n 's|.*<kafka.version>\(.*\)</kafka.version>.*|\1|p' "$1"
}
