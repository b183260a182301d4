#!/usr/bin/env bash
# Real clients, unmodified, against clusters of real processes: confluent-kafka (librdkafka),
# kafka-python, aiokafka, kcat, franz-go, and Apache Kafka's own client and tools.
#
#   tests/clients/run.sh [--full] [unittest arguments…]
#   tests/clients/run.sh --script FILE [arguments…]     another Python file of this folder instead
#
# --full: every scenario of groups with every client, and 1,000 groups at once (tests/clients/group_scenarios.py), where
# the quick form takes some of them; three controllers, not one; and quotas, and whatever is compared with a real Kafka.
#
# Keeps the clients in target/test-clients; the cluster takes free ports and a temporary folder, and is
# stopped at the end. OTTLA_BOOTSTRAP names a running cluster to use instead, whose nodes have the settings
# GROUP_TIMES of tests/clients/own_cluster.py; OTTLA_BIN a binary that is
# there instead of a development build (suites that kill brokers start clusters of their own with it).
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$root"
. scripts/requirements.sh
require cargo cc make kcat curl openssl java javac mvn krb5kdc kadmin.local libsasl2-modules-gssapi-mit
. tests/clients/venv.sh
clients=$venv
target="${CARGO_TARGET_DIR:-$root/target}"
# jars POM FOLDER: what the file names, anew where it has changed.
jars() {
  cmp -s "$1" "$2/installed.xml" && return
  rm -rf "$2"
  again mvn --quiet --batch-mode --file "$1" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$2"
  cp "$1" "$2/installed.xml"
}
export KAFKA_JARS="$clients/java" KAFKA_3_JARS="$clients/java-3"
jars tests/clients/java/pom.xml "$KAFKA_JARS"
jars tests/clients/java/kafka-3/pom.xml "$KAFKA_3_JARS"

# Programs of our own with the clients of Java and Go.
export JAVA_PROGRAMS="$clients/java-programs" FRANZ_GO="$clients/franz-go"
if [ -n "$(find tests/clients/java -newer "$JAVA_PROGRAMS/built" 2>&1)" ]; then
  rm -rf "$JAVA_PROGRAMS"
  javac -J-XX:TieredStopAtLevel=1 -proc:none --release 25 -d "$JAVA_PROGRAMS" -cp "$KAFKA_JARS/*" tests/clients/java/src/*.java
  touch "$JAVA_PROGRAMS/built"
fi
install_available go
if has go; then
  (cd tests/clients/go && again go build -trimpath -o "$FRANZ_GO" .)
else
  echo "clients: the cases with franz-go are skipped; they need $(advice_for go)" >&2
  unset FRANZ_GO
fi

if [ -z "${OTTLA_BIN:-}" ]; then
  cargo build --quiet "${as_tested[@]}" --bin ottla --locked
  OTTLA_BIN="$target/debug/ottla"
fi
export OTTLA_BIN
export PYTHONDONTWRITEBYTECODE=1
if [ "${1:-}" = --full ]; then
  export CLIENTS_FULL=1
  shift
fi

if [ -z "${OTTLA_BOOTSTRAP:-}" ] && [ "${1:-}" != --script ]; then
  work=$(mktemp -d)
  finish() {
    status=$?
    if [ -d "$work/data/pids" ]; then
      [ $status -eq 0 ] || grep -hE ' (WARN|ERROR) ' "$work"/data/logs/*.log | tail -n 40 >&2 || true
      scripts/stop-cluster.sh --data "$work/data" || true
    fi
    rm -rf "$work" || true
    exit $status
  }
  trap finish EXIT
  mapfile -t options < <(PYTHONPATH=tests/clients "$clients/bin/python" -c '
from own_cluster import CONTROLLERS, GROUP_TIMES, free_base_port
settings = (word for setting in (*GROUP_TIMES, "group.initial.rebalance.delay.ms=500") for word in ("--set", setting))
print("--controllers", CONTROLLERS, "--base-port", free_base_port(), *settings, sep="\n")')
  OTTLA_BOOTSTRAP=$(scripts/start-cluster.sh --data "$work/data" "${options[@]}" |
    sed -n 's/^bootstrap: //p')
fi
export OTTLA_BOOTSTRAP="${OTTLA_BOOTSTRAP:-}"
if [ "${1:-}" = --script ]; then
  script=${2:?--script needs a file}
  shift 2
  "$clients/bin/python" "$script" "$@"
elif [ $# -eq 0 ]; then
  "$clients/bin/python" tests/clients/side_by_side.py
else
  "$clients/bin/python" -m unittest discover --start-directory tests/clients --pattern 'test_*.py' "$@"
fi
