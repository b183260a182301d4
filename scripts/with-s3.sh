#!/usr/bin/env bash
# Runs a command while an S3 server (SeaweedFS) listens on loopback. Installs the server from conda-forge if `weed` is not on
# the PATH. The command finds the port in OTTLA_TEST_S3_PORT. The bucket is `ottla`, and the credentials are `test` and
# `testsecret`. The objects are kept in a temporary folder below S3_TMPDIR, if that is set.
#
#   scripts/with-s3.sh cargo test -p ottla --test integration tiered_storage -- --ignored
#
# Exits with the command's code, or with 2 if the server cannot be installed or started.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=/dev/null
. "$root/scripts/requirements.sh"
require curl weed

# Whether no socket uses the eight ports from $1 on.
are_free() {
  local port
  for ((port = $1; port < $1 + 8; port++)); do
    ! grep -qsE "^ *[0-9]+: [0-9A-F]+:$(printf %04X "$port") " /proc/net/tcp /proc/net/tcp6 || return 1
  done
}
# The tests' nodes use ports from 12000 on.
until port=$((10000 + RANDOM % 240 * 8)) && are_free "$port"; do :; done

work=$(TMPDIR=${S3_TMPDIR:-${TMPDIR:-/tmp}} mktemp -d)
server=
trap '[ -z "$server" ] || { kill -9 "$server"; wait "$server"; } 2>/dev/null || true; rm -rf "$work"' EXIT
trap 'exit 1' INT TERM
# Only an administrator creates a bucket by writing to it, so the tests' user finds other buckets missing.
cat >"$work/s3.json" <<'EOF'
{"identities": [
  {"name": "admin", "credentials": [{"accessKey": "admin", "secretKey": "adminsecret"}], "actions": ["Admin"]},
  {"name": "test", "credentials": [{"accessKey": "test", "secretKey": "testsecret"}], "actions": ["Read", "Write", "List"]}
]}
EOF
# A real store does not take CPU time from the brokers.
(cd "$work" && exec nice -n 10 weed server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false \
  -master.volumeSizeLimitMB=1024 -volume.max=64 -volume.minFreeSpace=0 \
  -master.port=$((port + 1)) -volume.port=$((port + 2)) -filer.port=$((port + 3)) \
  -master.port.grpc=$((port + 4)) -volume.port.grpc=$((port + 5)) -filer.port.grpc=$((port + 6)) \
  -s3 -s3.port="$port" -s3.port.grpc=$((port + 7)) -s3.port.iceberg=0 -s3.config=s3.json \
  -filer.localSocket="$work/filer.sock" -s3.localSocket="$work/s3.sock") >"$work/log" 2>&1 &
server=$!

create_bucket() {
  curl --silent --fail --output /dev/null --max-time 30 --noproxy '*' --request PUT --user admin:adminsecret \
    --aws-sigv4 aws:amz:us-east-1:s3 --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "http://127.0.0.1:$port/ottla"
}
deadline=$((SECONDS + 180))
until create_bucket; do
  if [ $SECONDS -gt $deadline ] || ! kill -0 "$server" 2>/dev/null; then
    tail -n 20 "$work/log" >&2
    echo "with-s3: the server did not start" >&2
    exit 2
  fi
  sleep 0.2
done
OTTLA_TEST_S3_PORT=$port "$@"
