#!/usr/bin/env bash
# Prints the line coverage of storage, replication and controller under the simulator. Their test modules are not compiled.
#
#   scripts/simulator-coverage.sh [--seconds N]     takes the options of scripts/simulate.sh
#
# target/coverage then has each file's figures in files.txt, and each line's count in lines/.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=/dev/null
. scripts/requirements.sh
require cargo glibc llvm-tools
llvm=$(dirname "$(llvm_profdata)")
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
work=$target/coverage
rm -rf "$work"
mkdir -p "$work"

# With a workspace wrapper, cargo reuses the dependencies and keeps the workspace's ordinary build beside this one. Crates that use
# the measured ones are instrumented too, because generic, inline and async functions are compiled where they are called.
cat >"$work/rustc" <<'WRAPPER'
#!/usr/bin/env bash
measured=' --(crate-name|extern) (storage|replication|controller)[ =]'
if [[ " $* " =~ $measured ]]; then exec "$@" -C instrument-coverage; fi
exec "$@"
WRAPPER
chmod +x "$work/rustc"
RUSTC_WORKSPACE_WRAPPER=$work/rustc cargo build --locked --package sim --profile simulator
cp "$target/simulator/sim" "$work/sim"

# With %4m, the seeds' processes add their counts to four files.
status=0
LLVM_PROFILE_FILE=$work/%4m.profraw "$work/sim" "$@" || status=$?
"$llvm/llvm-profdata" merge --sparse --output "$work/merged.profdata" "$work"/*.profraw

llvm_cov() { "$llvm/llvm-cov" "$1" "$work/sim" --instr-profile "$work/merged.profdata" "${@:2}"; }
sources=(crates/{storage,replication,controller}/src)
llvm_cov report "${sources[@]}" >"$work/files.txt"
llvm_cov show --show-instantiations=false --output-dir "$work/lines" "${sources[@]}"
printf '| Sources | Lines | Covered |\n|---|--:|--:|\n'
for source in "${sources[@]}"; do
  llvm_cov report "$source" | awk -v source="$source" '$1 == "TOTAL" { print "| " source " | " $8 " | " $10 " |" }'
done
awk '$1 == "TOTAL" { print "| total | " $8 " | " $10 " |" }' "$work/files.txt"
exit $status
