#!/usr/bin/env bash
# Builds everything that a release publishes for one architecture: the tarball, the .deb, the build contexts of both
# images, the Helm chart, the Python wheel, and their checksums.
#
#   scripts/release.sh [FOLDER]      a new or empty folder; default: target/release-files
#
# DEPLOY_BINARY names a static binary to use instead of building one, such as that of deploy/optimize.sh.
# DEPLOY_ARCH=arm64 cross-builds.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
if [ $# -gt 1 ] || [[ ${1:-} == -* ]]; then
  sed -n '2,8s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
  exit 2
fi
# shellcheck source=/dev/null
. "$root/scripts/requirements.sh"
# shellcheck source=/dev/null
. "$root/deploy/architecture.sh"
require helm
out=$(realpath -m "${1:-${CARGO_TARGET_DIR:-$root/target}/release-files}")
mkdir -p "$out"
if [ -n "$(ls -A "$out")" ]; then
  echo "release: $out is not empty; remove it, or name another folder" >&2
  exit 2
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$root/Cargo.toml")
DEPLOY_BINARY=$("$root/deploy/build-image.sh" --binary)
DEPLOY_BINARY=$(realpath "$DEPLOY_BINARY")
export DEPLOY_BINARY
# shellcheck disable=SC2154  # deploy/architecture.sh sets it, often to an empty list.
found=$("${emulator[@]}" "$DEPLOY_BINARY" --version)
if [ "$found" != "ottla $version" ]; then
  echo "release: $DEPLOY_BINARY is $found, but this source tree is $version; build it again" >&2
  exit 1
fi

"$root/scripts/package.sh" "$out" >/dev/null
"$root/scripts/wheel.sh" "$out" >/dev/null
"$root/scripts/chart.sh" "$out" >/dev/null
DEPLOY_CONTEXT=$work/ottla-image "$root/deploy/build-image.sh" >/dev/null
DEPLOY_CONTEXT=$work/ottla-kafka-image "$root/deploy/build-image.sh" --kafka >/dev/null
for image in ottla-image ottla-kafka-image; do
  tar --create --gzip --file "$out/$image-$version-${machine:?}.tar.gz" --directory "$work/$image" --owner=0 --group=0 --numeric-owner .
done
(cd "$out" && sha256sum -- * >"$work/sums")
mv "$work/sums" "$out/SHA256SUMS-$machine"
ls -d "$out"/*
