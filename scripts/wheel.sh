#!/usr/bin/env bash
# Makes a Python wheel with the stripped binary and the fixtures for pytest, and prints its path.
#
#   scripts/wheel.sh [FOLDER]        default: target/packages
#
# DEPLOY_BINARY names a static binary to use instead of building one. DEPLOY_ARCH=arm64 cross-builds.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
if [ $# -gt 1 ] || [[ ${1:-} == -* ]]; then
  sed -n '2,6s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
  exit 2
fi
# shellcheck source=/dev/null
. "$root/scripts/requirements.sh"
if ! has linux; then
  echo "wheel: the wheel is only for Linux. Run 'pip install $root/fixtures/python', and set OTTLA_BIN to the binary." >&2
  exit 2
fi
# shellcheck source=/dev/null
. "$root/deploy/architecture.sh"
require "${tool_prefix?}strip" python3
out=${1:-${CARGO_TARGET_DIR:-$root/target}/packages}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

binary=$("$root/deploy/build-image.sh" --binary)
# shellcheck disable=SC2154  # deploy/architecture.sh sets it, often to an empty list.
version=$("${emulator[@]}" "$binary" --version | cut -d' ' -f2)
# A static binary runs with any C library.
platform=manylinux2014_${machine:?}.musllinux_1_1_$machine

mkdir -p "$work/source" "$out"
cp -r "$root"/fixtures/python/ottla "$root"/{LICENSE,THIRD-PARTY-NOTICES} "$work/source"
sed -e "s/^version = .*/version = \"$version\"/" -e '/^license = /a license-files = ["LICENSE", "THIRD-PARTY-NOTICES"]' \
  "$root/fixtures/python/pyproject.toml" >"$work/source/pyproject.toml"
install -D --strip --strip-program="${tool_prefix}strip" "$binary" "$work/source/bin/ottla"
python3 -m venv "$work/tools"
again "$work/tools/bin/pip" install --quiet --disable-pip-version-check 'hatchling>=1.33,<2' 'wheel>=0.48,<1' >&2
(cd "$work/source" && "$work/tools/bin/hatchling" build --target wheel --directory "$work/built" >&2)
name=$("$work/tools/bin/wheel" tags --platform-tag "$platform" "$work"/built/*.whl)
mv "$work/built/$name" "$out"
echo "$out/$name"
