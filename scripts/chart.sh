#!/usr/bin/env bash
# Packages the Helm chart, and prints the archive's path. The same sources give the same bytes, so that the releases for
# all architectures can list one checksum for it.
#
#   scripts/chart.sh [FOLDER]        default: target/packages
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
if [ $# -gt 1 ] || [[ ${1:-} == -* ]]; then
  sed -n '2,5s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
  exit 2
fi
# shellcheck source=/dev/null
. "$root/scripts/requirements.sh"
require helm
out=${1:-${CARGO_TARGET_DIR:-$root/target}/packages}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$root/Cargo.toml")
name=ottla-$version.tgz
helm package --version "$version" --app-version "$version" --destination "$work" "$root/deploy/helm/ottla" >/dev/null
# Helm records the time of the checkout or of its own run, so its files are packed again.
tar --extract --touch --file "$work/$name" --directory "$work"
mkdir -p "$out"
tar --create --directory "$work" --sort=name --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX --mtime=2000-01-01T00:00Z ottla |
  gzip -n >"$out/$name"
echo "$out/$name"
