# shellcheck shell=bash
# The functions that Bitnami's chart and init scripts call. Values may be passwords, so no program gets them as arguments.

info() { echo "INFO $*" >&2; }
warn() { echo "WARN $*" >&2; }
error() { echo "ERROR $*" >&2; }
debug() { if is_boolean_yes "${BITNAMI_DEBUG:-}"; then echo "DEBUG $*" >&2; fi; }

is_boolean_yes() {
  local value=${1:-}
  [[ ${value,,} =~ ^(1|yes|true)$ ]]
}

# retry_while COMMAND [ATTEMPTS] [SECONDS]: runs the command until it succeeds.
retry_while() {
  local words left
  read -ra words <<<"$1"
  for ((left = ${2:-12}; left > 0; left--)); do
    if "${words[@]}"; then return; fi
    sleep "${3:-5}"
  done
  return 1
}

# replace_in_file FILE REGEX REPLACEMENT: rewrites the file in place, because it may be a mount point.
replace_in_file() {
  local text
  text=$(printf 's\001%s\001%s\001g\n' "$2" "$3" | sed -E -f - "$1") || return
  printf '%s\n' "$text" >"$1"
}

# kafka_common_conf_set FILE KEY VALUE: replaces the key's lines in a properties file, or adds one.
kafka_common_conf_set() {
  local line kept=()
  [ -e "$1" ] || : >"$1"
  while IFS= read -r line || [ -n "$line" ]; do
    [[ $line =~ ^[[:space:]]*"$2"[[:space:]]*= ]] || kept+=("$line")
  done <"$1"
  printf '%s\n' "${kept[@]}" "$2=$3" >"$1"
}

kafka_server_conf_set() { kafka_common_conf_set "$KAFKA_CONF_FILE" "$@"; }
