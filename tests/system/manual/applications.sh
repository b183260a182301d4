#!/usr/bin/env bash
# Runs the programs in examples/ against `ottla dev`, and the tests of the fixtures for pytest, JUnit and Go.
#
# OTTLA_BIN names a binary to use instead of a development build.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
cd "$root"
# shellcheck source=/dev/null
. scripts/requirements.sh
# shellcheck source=/dev/null
. tests/clients/venv.sh
require cargo go java javac mvn
require_ottla
target=${CARGO_TARGET_DIR:-$root/target}
python=${venv:?}/bin/python
export PYTHONDONTWRITEBYTECODE=1
maven=(mvn --quiet --batch-mode)
# No JVM here runs long enough to gain from the optimising compiler. The variable also reaches those that Maven starts.
export JDK_JAVA_OPTIONS="-XX:TieredStopAtLevel=1 ${JDK_JAVA_OPTIONS:-}"

# prints LINE COMMAND…
prints() {
  local output
  output=$(timeout 180 "${@:2}")
  [ "$output" = "$1" ] || { echo "FAIL: ${*:2} printed \"$output\" instead of \"$1\"" >&2 && exit 1; }
  echo "ok: $1"
}

again go -C examples/go mod download
for module in examples/go fixtures/go; do
  gofmt -d $module | diff /dev/null -
  # -trimpath shares the build cache with the client tests, which use the same franz-go.
  go -C $module vet -trimpath ./...
done
again "${maven[@]}" --file examples/java dependency:copy-dependencies -DoutputDirectory="$target/example-jars"
again "${maven[@]}" --file fixtures/junit test-compile
cargo build --quiet --locked "${as_tested[@]:?}" --bin rust-example

exec {addresses}< <(exec "$OTTLA_BIN" dev --temporary --port 0 --json --exit-with-parent)
OTTLA_BOOTSTRAP_SERVER=$(head -n 1 <&"$addresses" | "$python" -c 'import json; print(json.loads(input())["bootstrap_servers"])')
export OTTLA_BOOTSTRAP_SERVER
prints "hello from Java" java -cp "$target/example-jars/*" examples/java/Hello.java
prints "committed transfer" java -cp "$target/example-jars/*" examples/java/Transactions.java
prints "hello from Python" "$python" examples/python/hello.py
prints "{'id': 1, 'currency': 'EUR'}" "$python" examples/python/with_schema.py
prints "hello from Go" go -C examples/go run -trimpath .
prints "hello from Rust" "$target/debug/rust-example"
unset OTTLA_BOOTSTRAP_SERVER

PYTHONPATH=fixtures/python "$python" -m pytest --quiet -p ottla.pytest_plugin -p no:cacheprovider fixtures/python/tests
go -C examples/go test -trimpath -count=1 ./...
# The manual's commands need no proxy, and add nothing but the fixture to an application.
application=$(mktemp -d)
trap 'rm -rf "$application"' EXIT
(
  cd "$application"
  printf 'module shop\ngo 1.18\n' >go.mod
  printf 'package shop\nimport _ "github.com/ottla/ottla/fixtures/go/ottlatest"\n' >shop_test.go
  export CLONE=$root GOPROXY=off
  sed -n '/^## Go/,/^## /{/^go /p}' "$root/docs/test-fixtures.md" | bash -e
  prints "shop 1.18 github.com/ottla/ottla/fixtures/go 1.18" xargs < <(go list -m -f '{{.Path}} {{.GoVersion}}' all)
)
"${maven[@]}" --file fixtures/junit test
echo "applications: ok"
