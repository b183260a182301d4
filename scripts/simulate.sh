#!/usr/bin/env bash
# Runs the real controllers and brokers under simulated faults (docs/internals/simulator.md).
#
#   scripts/simulate.sh --seconds N     runs seeds on all cores
#   scripts/simulate.sh --seed S        repeats one seed, with its log
#
# --help lists the other options.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
exec cargo run --locked --quiet --package sim --profile simulator -- "$@"
