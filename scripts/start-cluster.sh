#!/usr/bin/env bash
# Starts a local Ottla cluster of separate processes and waits until every node is ready.
#
#   scripts/start-cluster.sh [--brokers N] [--controllers N] [--disks N] [--data DIR] [--base-port P]
#                            [--secure] [--debug] [--set KEY=VALUE]…
#
# Run again on the same DIR it brings the same cluster back: data, ids and ports are kept, and only
# nodes that do not run are started. --disks gives every broker so many log directories. --debug uses the
# development build. --set is passed to every node, and kept in DIR/settings for later starts. --secure makes an authority and certificates in
# DIR/certificates: nodes and clients then connect by TLS and show theirs, and clients may do what ACLs allow.
# DIR/certificates/admin.properties, which may do everything, is what Kafka's tools and `ottla` take as --command-config.
# The last line on standard output is `bootstrap: host:port,…`; everything else goes to standard error.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
. "$root/scripts/os.sh"
brokers=3
controllers=3
disks=1
data="$root/data"
base_port=9092
profile=release
secure=false
given=()

usage() {
  sed -n '2,12s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
  exit 2
}
fail() {
  echo "start-cluster: $*" >&2
  exit 1
}
while [ $# -gt 0 ]; do
  case "$1" in
    --brokers) brokers=${2:?--brokers needs a number}; shift 2 ;;
    --controllers) controllers=${2:?--controllers needs a number}; shift 2 ;;
    --disks) disks=${2:?--disks needs a number}; shift 2 ;;
    --data) data=${2:?--data needs a folder}; shift 2 ;;
    --base-port) base_port=${2:?--base-port needs a port}; shift 2 ;;
    --set) given+=("${2:?--set needs key=value}"); shift 2 ;;
    --secure) secure=true; shift ;;
    --debug) profile=debug; shift ;;
    *) usage ;;
  esac
done
for number in "$brokers" "$controllers" "$disks" "$base_port"; do
  [[ $number =~ ^[1-9][0-9]*$ ]] || fail "$number is not a positive number"
done
# Nodes talk to each other 10,000 ports above: where the kernel gives those to whoever connects, a node may find its own
# taken.
read -r given_away _ 2>/dev/null </proc/sys/net/ipv4/ip_local_port_range || given_away=32768
last=$((base_port + 10100 + controllers))
if [ "$last" -ge "$given_away" ]; then
  echo "start-cluster: this machine gives ports from $given_away on to whoever connects, and the nodes want some up to" \
    "$last: one may find its own taken. A --base-port below $((given_away - 10100 - controllers)) avoids that" >&2
fi

if [ -n "${OTTLA_BIN:-}" ]; then
  ottla=$OTTLA_BIN
else
  . "$root/scripts/requirements.sh"
  require cargo
  build=(cargo build --manifest-path "$root/Cargo.toml" --locked)
  if [ "$profile" = release ]; then
    build+=(--release --package ottla)
  else
    build+=("${as_tested[@]}" --bin ottla)
  fi
  target=${CARGO_TARGET_DIR:-$root/target}
  ottla="$target/$profile/ottla"
  if [ -x "$ottla" ]; then
    echo "building ottla ($profile)…" >&2
  elif [ "$profile" = release ]; then
    echo "building ottla (release). This happens once, and takes about 27 minutes on two 2 GHz cores; --debug is quicker." >&2
  else
    echo "building ottla (debug, not optimised). This happens once, and takes 10 to 12 minutes on two 2 GHz cores." >&2
  fi
  "${build[@]}" >&2
fi

mkdir -p "$data"/{config,logs,pids}
data=$(cd "$data" && pwd)

is_running() {
  local pid_file="$data/pids/$1.pid" pid
  [ -f "$pid_file" ] || return 1
  pid=$(cat "$pid_file")
  # A pid may have been given to another program since.
  runs_with "$pid" "$data/config/$1.properties"
}

# require_free NAME PORT…: the readiness check could not tell a node from another cluster's node on the same port.
require_free() {
  local name=$1 port deadline=$((SECONDS + 5))
  is_running "$name" && return
  for port in "${@:2}"; do
    # A node that was just killed may not have closed its ports yet.
    while (: <>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; do
      [ $SECONDS -lt $deadline ] ||
        fail "port $port, which $name needs, is in use. Stop the program that uses it, or give a new cluster another --base-port"
      sleep 0.05
    done
  done
}

# The cluster's shape is fixed at its birth.
shape="brokers=$brokers controllers=$controllers base_port=$base_port"
[ "$disks" -eq 1 ] || shape+=" disks=$disks"
[ "$secure" = false ] || shape+=" secure"
if [ -f "$data/cluster-shape" ]; then
  known=$(cat "$data/cluster-shape")
  [ "$known" = "$shape" ] || fail "$data holds a cluster with $known; asked for was $shape"
fi
for ((i = 1; i <= brokers; i++)); do require_free "broker-$i" $((base_port + i - 1)) $((base_port + 10000 + i - 1)); done
for ((i = 1; i <= controllers; i++)); do require_free "controller-$((100 + i))" $((base_port + 10100 + i - 1)); done
[ -f "$data/cluster-shape" ] || echo "$shape" >"$data/cluster-shape"
[ -f "$data/cluster-id" ] || "$ottla" random-cluster-id >"$data/cluster-id"
cluster_id=$(cat "$data/cluster-id")

# The settings of earlier starts apply too, unless their key is given again. The file has one on each line, with \\ and \n escaped.
kept=()
if [ -f "$data/settings" ]; then
  while IFS= read -r line || [ -n "$line" ]; do
    printf -v setting %b "${line%$'\r'}"
    for new in ${given[@]+"${given[@]}"}; do
      [ "${new%%=*}" != "${setting%%=*}" ] || continue 2
    done
    [ -z "$setting" ] || kept+=("$setting")
  done <"$data/settings"
fi
[ ${#kept[@]} -eq 0 ] || echo "keeping ${kept[*]%%=*} from $data/settings" >&2
settings=()
stored=""
for setting in ${kept[@]+"${kept[@]}"} ${given[@]+"${given[@]}"}; do
  settings+=(--set "$setting")
  line=${setting//\\/\\\\}
  stored+=${line//$'\n'/\\n}$'\n'
done

voters=""
for ((i = 1; i <= controllers; i++)); do
  voters+="${voters:+,}$((100 + i))@127.0.0.1:$((base_port + 10100 + i - 1))"
done

# The log directories of a broker, for log.dirs.
log_dirs() {
  local name=$1 dirs="$data/$1" disk
  if [ "$disks" -gt 1 ]; then
    dirs="$data/$name/disk-1"
    for ((disk = 2; disk <= disks; disk++)); do dirs+=",$data/$name/disk-$disk"; done
  fi
  echo "$dirs"
}

certificates="$data/certificates"
client_listener=PLAINTEXT
[ "$secure" = false ] || client_listener=SSL

# The keys of a node that has a certificate.
secure_config() {
  local node_id=$1
  echo "listener.security.protocol.map=SSL:SSL,INTERNAL:SSL,CONTROLLER:SSL"
  echo "ssl.keystore.type=PEM"
  echo "ssl.keystore.location=$certificates/node-$node_id.pem"
  echo "ssl.truststore.type=PEM"
  echo "ssl.truststore.location=$certificates/ca.pem"
  echo "ssl.client.auth=required"
  echo "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
  echo "super.users=User:CN=admin"
}

# write_config NAME NODE_ID ROLE INTERNAL_PORT [CLIENT_PORT]
write_config() {
  local name=$1 node_id=$2 role=$3 internal=$4 client=${5:-}
  {
    echo "# scripts/start-cluster.sh rewrites this file at every start. To change a setting, pass it --set KEY=VALUE."
    echo "process.roles=$role"
    echo "node.id=$node_id"
    echo "controller.quorum.voters=$voters"
    [ "$brokers" -lt 3 ] || echo "default.replication.factor=3"
    if [ "$role" = controller ]; then
      echo "log.dirs=$data/$name"
      echo "controller.listener.names=CONTROLLER"
      echo "listeners=CONTROLLER://127.0.0.1:$internal"
    else
      echo "log.dirs=$(log_dirs "$name")"
      echo "listeners=$client_listener://127.0.0.1:$client,INTERNAL://127.0.0.1:$internal"
      echo "advertised.listeners=$client_listener://127.0.0.1:$client,INTERNAL://127.0.0.1:$internal"
      echo "inter.broker.listener.name=INTERNAL"
    fi
    [ "$secure" = false ] || secure_config "$node_id"
  } >"$data/config/$name.properties"
}

started=()
start() {
  local name=$1
  is_running "$name" && return
  nohup "$ottla" server --config "$data/config/$name.properties" ${settings[@]+"${settings[@]}"} \
    >>"$data/logs/$name.log" 2>&1 </dev/null &
  echo $! >"$data/pids/$name.pid"
  started+=("$name")
}

# Seconds until a node counts as one that never gets ready. Generous: the machine may have more to do than this.
patience=180
wait_ready() {
  local name=$1 port=$2 deadline=$((SECONDS + patience))
  until "$ottla" healthcheck --address "127.0.0.1:$port" >/dev/null 2>&1; do
    if ! is_running "$name"; then
      tail -n 20 "$data/logs/$name.log" >&2
      fail "$name ended; its log is $data/logs/$name.log"
    fi
    if [ $SECONDS -ge $deadline ]; then
      tail -n 20 "$data/logs/$name.log" >&2
      fail "$name is not ready after $patience s; its log is $data/logs/$name.log"
    fi
    sleep 0.05
  done
}

# Formats the controllers of a new cluster. One whose folder vanished later stays unformatted, and refuses to
# start: it must not come back blank and vote.
seats=()
for ((i = 1; i <= controllers; i++)); do seats+=("$((100 + i))=$data/controller-$((100 + i))"); done
making=(--cluster-id "$cluster_id")
if [ "$secure" = true ]; then
  making+=(--certificates "$certificates")
  for ((i = 1; i <= brokers; i++)); do making+=(--member "$i=localhost,127.0.0.1,::1"); done
fi
"$ottla" format-quorum "${making[@]}" "${seats[@]}" >&2
if [ "$secure" = true ] && [ ! -f "$certificates/admin.pem" ]; then
  "$ottla" certificates issue --authority "$certificates" --name admin --out "$certificates/admin.pem" >&2
  {
    echo "security.protocol=SSL"
    echo "ssl.truststore.type=PEM"
    echo "ssl.truststore.location=$certificates/ca.pem"
    echo "ssl.keystore.type=PEM"
    echo "ssl.keystore.location=$certificates/admin.pem"
  } >"$certificates/admin.properties"
fi
for ((i = 1; i <= controllers; i++)); do
  name="controller-$((100 + i))"
  write_config "$name" $((100 + i)) controller $((base_port + 10100 + i - 1))
  start "$name"
done
bootstrap=""
for ((i = 1; i <= brokers; i++)); do
  write_config "broker-$i" "$i" broker $((base_port + 10000 + i - 1)) $((base_port + i - 1))
  start "broker-$i"
  bootstrap+="${bootstrap:+,}127.0.0.1:$((base_port + i - 1))"
done
for ((i = 1; i <= controllers; i++)); do
  wait_ready "controller-$((100 + i))" $((base_port + 10100 + i - 1))
done
for ((i = 1; i <= brokers; i++)); do
  # The internal port tells everybody whether a node is ready, also where clients need a certificate.
  wait_ready "broker-$i" $((base_port + 10000 + i - 1))
done
# Only settings with which a node has started are stored, so that a mistake does not block the next start. They may be passwords.
if [ ${#started[@]} -gt 0 ]; then
  (umask 077 && printf %s "$stored" >"$data/settings.new" && mv "$data/settings.new" "$data/settings")
elif [ ${#given[@]} -gt 0 ]; then
  echo "start-cluster: every node was running already, so --set changed nothing" >&2
fi
echo "cluster $cluster_id: $controllers controllers, $brokers brokers, ${#started[@]} processes started, data in $data" >&2
echo "bootstrap: $bootstrap"
