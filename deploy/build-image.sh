#!/usr/bin/env bash
# Builds the static binary and the image that deploy/docker-compose.yml runs. Nothing is pulled.
#
#   deploy/build-image.sh [IMAGE]
#   deploy/build-image.sh --kafka [IMAGE]   the replacement for Kafka's images: IMAGE (user 1000) and IMAGE-bitnami (user 1001)
#   deploy/build-image.sh --binary          only the binary; prints its path
#
# IMAGE defaults to localhost/ottla, the name that docker-compose.yml looks for, or to localhost/ottla-kafka. DEPLOY_BINARY names a
# binary to use instead of building one. If it is dynamically linked, as a debug build is, the image also gets its libraries.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
. "$root/scripts/requirements.sh"
image=${1:-localhost/ottla}
[ "${1:-}" != --kafka ] || image=${2:-localhost/ottla-kafka}
require readelf

# works OPTION: whether a static program links with this option of the linker, and runs.
works() (
  folder=$(mktemp -d)
  trap 'rm -rf "$folder"' EXIT
  rustc -C target-feature=+crt-static -C "link-arg=$1" -o "$folder/empty" - <<<'fn main() {}' && "$folder/empty"
) 2>/dev/null

if [ -n "${DEPLOY_BINARY:-}" ]; then
  binary=$DEPLOY_BINARY
else
  require cargo cc make
  triple="$(uname -m)-unknown-linux-gnu"
  # Identical functions once (lld, gold), and compact relocations (glibc 2.36): 2.4 MB less.
  smaller=()
  for option in -Wl,--icf=all -Wl,-z,pack-relative-relocs; do
    if works "$option"; then smaller+=(-C "link-arg=$option"); fi
  done
  # With --target, the flag stays away from build scripts and procedural macros, which it breaks.
  RUSTFLAGS="-C target-feature=+crt-static" OPENSSL_STATIC=1 \
    cargo rustc --quiet --locked --release --package ottla --bin ottla --target "$triple" \
    --manifest-path "$root/Cargo.toml" -- "${smaller[@]}" >&2
  binary="${CARGO_TARGET_DIR:-$root/target}/$triple/release/ottla"
fi
# "static-pie linked" or "statically linked", from the program headers: no interpreter is asked for.
if [[ -z ${DEPLOY_BINARY:-} || $image == --binary ]] && LC_ALL=C readelf --program-headers "$binary" | grep -q INTERP; then
  echo "build-image: $binary is not statically linked" >&2
  exit 1
fi
if [ "$image" = --binary ]; then
  echo "$binary"
  exit
fi

require docker
context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
mkdir "$context/system"
cp "$binary" "$context/ottla"
"$root/deploy/copy-libraries.sh" "$binary" "$context/system"
if [ "${1:-}" = --kafka ]; then
  "$root/deploy/kafka-image/root-file-system.sh" "$context"
  cp "$root/deploy/kafka-image/Dockerfile" "$context"
  docker build --quiet --build-arg USER_ID=1001 --tag "$image-bitnami" "$context" >/dev/null
else
  mkdir -p "$context/directories/var/lib/ottla" "$context/directories/quorum/"{1,2,3,4,5}
  cp "$root/deploy/node.properties" "$root/deploy/Dockerfile" "$context"
  # Only Mozilla's roots where they are kept apart, because the machine's bundle may include private authorities.
  require ca-certificates
  roots=(/usr/share/ca-certificates/mozilla/*.crt)
  [ -e "${roots[0]}" ] || roots=(/etc/ssl/certs/ca-certificates.crt)
  [ -e "${roots[0]}" ] || roots=(/etc/pki/tls/certs/ca-bundle.crt)
  (umask 022 && mkdir -p "$context/system/etc/ssl/certs" && awk 1 "${roots[@]}" >"$context/system/etc/ssl/certs/ca-certificates.crt")
fi
docker build --quiet --tag "$image" "$context" >/dev/null
echo "$image: $(docker image inspect --format '{{.Size}}' "$image") bytes"
