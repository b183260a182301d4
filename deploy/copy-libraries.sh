#!/usr/bin/env bash
# Copies the shared libraries of a program into a root file system, at their paths on this machine. A static program has none.
#
#   deploy/copy-libraries.sh PROGRAM ROOT
set -euo pipefail
{ ldd "$1" 2>/dev/null || true; } | { grep -o '/[^ ]*' || true; } | while read -r library; do
  install -D "$library" "$2$library"
done
