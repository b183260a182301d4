#!/usr/bin/env bash
# Copies the shared libraries of a program into a root file system, at the paths where it looks for them. A static program has none.
#
#   deploy/copy-libraries.sh PROGRAM ROOT
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=/dev/null
. "$here/../scripts/requirements.sh"
# shellcheck source=deploy/architecture.sh
. "$here/architecture.sh"

libraries=''
if ! $is_cross; then
  libraries=$(ldd "$1" 2>/dev/null) || true
elif is_dynamic "$1"; then
  require_sysroot
  libraries=$("${emulator[@]}" -E LD_TRACE_LOADED_OBJECTS=1 "$1")
fi
if grep '=> not found' <<<"$libraries" >&2; then
  echo "copy-libraries: $1 needs these missing libraries; use a static binary" >&2
  exit 1
fi
{ grep -o '/[^ ]*' <<<"$libraries" || true; } | while read -r library; do
  # Only the machine's ld.so.cache leads to a library of a compiler that is installed elsewhere, and the copy has no cache.
  case $library in
    /lib* | /usr/lib*) place=$library ;;
    *) place=/usr/lib/${library##*/} ;;
  esac
  install -D "$sysroot$library" "$2$place"
done
