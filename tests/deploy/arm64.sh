#!/usr/bin/env bash
# Cross-builds the arm64 packages and the file systems of both images, runs their programs under qemu, and puts the packaged binary
# into an x86-64 cluster. It needs root on an x86-64 machine.
#
#   tests/deploy/arm64.sh
#
# DEPLOY_BINARY names a static arm64 binary, and OTTLA_BIN an x86-64 binary, to use instead of development builds.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
# shellcheck source=/dev/null
. "$root/scripts/requirements.sh"
require root x86-64 ip python3 qemu-aarch64 readelf
require_ottla
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
trap 'echo "arm64: line $LINENO failed: $BASH_COMMAND" >&2' ERR

export DEPLOY_ARCH=arm64 DEPLOY_PROFILE=${DEPLOY_PROFILE:-dev}
rejection=$(DEPLOY_BINARY=$OTTLA_BIN "$root/scripts/package.sh" "$work" 2>&1) || true
[[ $rejection == *"but the target is aarch64"* ]]

DPKG_DEB_COMPRESSOR_LEVEL=0 "$root/scripts/package.sh" "$work"
[ "$(dpkg-deb --field "$work"/*_arm64.deb Architecture)" = arm64 ]
dpkg-deb --extract "$work"/*_arm64.deb "$work/deb"
tar --extract --file "$work"/*-aarch64-linux.tar.gz --directory "$work"
export DEPLOY_BINARY=$work/deb/usr/bin/ottla
cmp "$DEPLOY_BINARY" "$work"/*-aarch64-linux/bin/ottla
[ -s "$work/deb/usr/share/man/man1/ottla.1.gz" ]

DEPLOY_CONTEXT=$work/images/plain "$root/deploy/build-image.sh"
DEPLOY_CONTEXT=$work/images/kafka "$root/deploy/build-image.sh" --kafka
# readelf fails for the files that are not programs.
headers=$(LC_ALL=C find "$work/images" -type f -exec readelf --file-header {} + 2>/dev/null) || true
[ "$(sed -n 's/^ *Machine: *//p' <<<"$headers" | sort -u)" = AArch64 ]
qemu-aarch64 "$work/images/plain/ottla" --version

# The emulator runs inside the image's file system, so a library that the image lacks is not found elsewhere.
system=$work/images/kafka/system
cp "$work/images/kafka/ottla" "$(type -P qemu-aarch64)" "$system/usr/bin/"
DEPLOY_ARCH='' "$root/deploy/copy-libraries.sh" "$(type -P qemu-aarch64)" "$system"
# A container runtime supplies these, and the static binary reads them.
mkdir -p "$system/dev"
cp --archive /dev/random /dev/urandom "$system/dev/"
in_image() { chroot "$system" /usr/bin/qemu-aarch64 "/usr/bin/$1" "${@:2}"; }
[ "$(in_image uname -m)" = aarch64 ]
in_image bash -n /usr/bin/kafka-server-start
in_image pgrep --version
in_image nc -h 2>/dev/null
in_image kafka-storage random-uuid

PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1 python3 "$root/tests/deploy/arm64.py" "$DEPLOY_BINARY"
echo "arm64: passed"
