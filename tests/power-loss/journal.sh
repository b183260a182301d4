#!/usr/bin/env bash
# Tests the write-ahead journal on real file systems.
#
#   tests/power-loss/journal.sh [--fs ext4|xfs]… [--volume same|separate]… [--short]
#   tests/power-loss/journal.sh --full-buffers [--fs ext4|xfs]… [--buffered-mib 100] [--partitions 2000]
#   tests/power-loss/journal.sh --restart-time [--partitions N] [--record-bytes N] [--journal-bytes N]
#
# The first form cuts the power under 1,000 partitions, as run.sh does: after plain writes, a checkpoint, a topic's
# re-creation, a move between disks, a truncation and a failed sync. The control discards the journals, and must lose records. It needs root
# and loop devices.
# With a separate journal volume, that volume fails too, and the control must wait for `ottla give-up-journal`. By default,
# all four combinations run. --short runs only the plain writes and the control.
# The second form cuts the power while one broker's write buffers hold that many MiB of acknowledged records. The default needs 16 GiB of memory.
# The third form measures a broker's restart after kill -9, with an empty and with a full journal.
# OTTLA_BIN names the binary to test; without it, the release binary is built.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$root"
# shellcheck source=/dev/null
. scripts/requirements.sh

program=journal.py
# Otherwise any program that creates a mount namespace meanwhile would keep the disks mounted.
isolate=(unshare --mount)
if [ "${1:-}" = --restart-time ]; then
  program=restart_time.py
  isolate=(env)
  shift
else
  if [ "${1:-}" = --full-buffers ]; then
    program=full_buffers.py
    shift
  fi
  require losetup mkfs.ext4 mkfs.xfs
  if [ "$(id -u)" -ne 0 ] || ! losetup --find >/dev/null 2>&1; then
    echo "journal: skipped: this test needs root and loop devices" >&2
    exit 2
  fi
fi
if [ -z "${OTTLA_BIN:-}" ]; then
  cargo build --locked --release --package ottla
  export OTTLA_BIN=${CARGO_TARGET_DIR:-$root/target}/release/ottla
fi

# shellcheck source=/dev/null
. tests/clients/venv.sh
PYTHONPATH=$root/tests/system PYTHONDONTWRITEBYTECODE=1 exec "${isolate[@]}" "${venv:?}/bin/python" "tests/power-loss/$program" "$@"
