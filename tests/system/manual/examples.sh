#!/usr/bin/env bash
# Runs the commands of the README, the quickstart and local-cluster.md as they are written, in a copy of the source tree. They use fixed ports and
# leave nodes running, so they get their own network and process namespaces.
#
# Nothing is compiled again: `cargo ottla` and the scripts run OTTLA_BIN, which defaults to a development build.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

if [ $$ -ne 1 ]; then
  # shellcheck source=/dev/null
  . scripts/requirements.sh
  require cargo kcat curl ip user-namespaces
  require_ottla
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  tar -c --exclude node_modules .python-version Cargo.toml README.md crates docs proto scripts tests | tar -x -C "$work"
  mkdir -p "$work/target/debug"
  ln -s "$(realpath "$OTTLA_BIN")" "$work/target/debug/ottla"
  unset OTTLA_BOOTSTRAP_SERVER OTTLA_COMMAND_CONFIG OTTLA_PROFILE
  OTTLA_BIN=$work/target/debug/ottla TMPDIR=$work no_proxy='*' timeout --foreground --signal KILL 600 \
    unshare --map-root-user --net --pid --mount-proc --kill-child "$work/tests/system/manual/examples.sh" </dev/null
  exit
fi
trap 'exit 1' INT TERM
ip link set lo up

fail() {
  echo "FAIL: $*" >&2
  exit 1
}

cargo() {
  [ "$1" = ottla ] || fail "this test cannot run: cargo $*"
  exec "$OTTLA_BIN" "${@:2}"
}

# expect COUNT PATTERN COMMAND: repeats a command that changes nothing, until it succeeds and prints COUNT matching lines.
expect() {
  local output deadline=$((SECONDS + 120))
  until output=$(eval "$3" 2>&1) && [ "$(grep -cE "$2" <<<"$output")" -eq "$1" ]; do
    [ $SECONDS -lt $deadline ] || fail "$3: expected $1 lines that match $2, but got: $output"
    sleep 0.2
  done
}

# Commands that the reader leaves running in other terminals.
terminals=()
open_terminal() {
  eval "$1" >>terminals.log 2>&1 &
  terminals+=($!)
}
close_terminals() {
  kill "${terminals[@]}"
  for terminal in "${terminals[@]}"; do wait "$terminal" || fail "a command in another terminal failed: $(cat terminals.log)"; done
  terminals=()
}

expect_full_isr() { expect 3 '[123],[123],[123] +[123],[123],[123]' "$1"; }

# Runs a line, and checks what the page says about it. Any other line must succeed at once.
run() {
  echo "\$ $1"
  case $1 in
    "cargo ottla "* | "ottla dev "*)
      open_terminal "${1/#ottla/exec ottla}"
      "$OTTLA_BIN" healthcheck --address localhost:9092 --wait 120000
      expect 1 '<title>' 'curl -sf --compressed http://localhost:9092/'
      ;;
    "kcat -C "*greetings*) expect 1 '^hello$' "$1" ;;
    scripts/demo.sh*)
      close_terminals
      eval "$1"
      # The other pages must also work without the demo's cluster.
      scripts/stop-cluster.sh
      rm -r data
      ;;
    scripts/test.sh*) echo "(this is the command that runs this test)" ;;
    "kcat -C "*orders*) expect 1 '^0 key value$' "$1" ;;
    "ottla consume "*) open_terminal "exec $1" && open_terminal "exec $1" ;;
    "ottla groups describe "*) expect 2 orders "$1" ;;
    "ottla groups lag "*)
      expect 1 'orders +1 +1 +1 +0' "$1"
      close_terminals
      ;;
    "kill "*)
      expect_full_isr 'ottla topics describe orders'
      eval "$1"
      # A process ends before a person has typed the next command.
      expect 2 LISTEN 'ss -Hltn "sport >= 9092 and sport <= 9094"'
      ;;
    *"new leaders") expect 3 'orders +[012] +[23] ' "$1" ;;
    *under_replicated*) expect 1 '^ottla_.* [1-9]' "$1" ;;
    *"the ISR column"*) expect_full_isr "$1" ;;
    "ottla brokers describe"*) expect 1 '^ *2 .*/broker-2 ' "$1" ;;
    "ottla dump-log "*) expect 1 'key: key payload: value' "$1" ;;
    *) eval "$1" ;;
  esac
}

# run_lines FILE SED_SCRIPT
run_lines() {
  local lines line
  mapfile -t lines < <(sed -n "$2" "$1")
  [ ${#lines[@]} -gt 0 ] || fail "$1 has no commands that match $2"
  for line in "${lines[@]}"; do run "$line"; done
}

# shellcheck disable=SC2016  # The backticks are Markdown's.
code_blocks='/^```sh$/,/^```$/{/^```/!p}' table_cells='s/^| .* | `\(.*\)` |$/\1/p'

# Leaves out the node's log, the line for scripts that a terminal does not get, the topic's id and the values of the demo's order.
comparable() {
  sed -E -e '/^[0-9T:.-]+Z +(INFO|WARN) /d' -e '/^ottla dev: data in /d' -e 's/^( greetings  )[A-Za-z0-9_-]{22}/\1ID/' \
    -e '/^\{"id":/{s/[0-9]+/1/g; s/"item":"[a-z]+"/"item":""/}' -e 's/ +$//'
}

# Everything that the commands print, also to standard error, must equal the page's text blocks.
run_quickstart() {
  local lines line
  mapfile -t lines < <(sed -n "$code_blocks" docs/quickstart.md)
  : >terminals.log
  run "${lines[0]}"
  expect 1 '^Try this' 'cat terminals.log'
  cp terminals.log quickstart.log
  for line in "${lines[@]:1}"; do
    echo "\$ $line"
    eval "$line" >>quickstart.log 2>&1 || fail "$line: $(cat quickstart.log)"
  done
  diff <(sed -n "${code_blocks/sh/text}" docs/quickstart.md | comparable) <(comparable <quickstart.log) ||
    fail "docs/quickstart.md (<) differs from what its commands print (>)"
}

run_lines README.md "$code_blocks"
# The README's cluster has left its data there.
rm -r ottla-dev
PATH=$PWD/target/debug:$PATH run_quickstart
close_terminals
run_lines docs/local-cluster.md "$code_blocks"

curl -sf localhost:{9092,9093,9094,19192}/metrics | grep '^# TYPE ' | sort -u | while read -r _ _ name type; do
  grep -qF "| \`$name\` | $type |" docs/metric-reference.md || fail "docs/metric-reference.md lacks the $type $name"
done

# The table comes last, because one of its commands stops the cluster.
run_lines docs/local-cluster.md "$table_cells"
# Its clusters must also run beside the first one.
run "scripts/start-cluster.sh --debug"
echo "examples: ok"
