#!/usr/bin/env bash
# Checks the alert rules, the dashboard's queries and the Helm chart, in seconds and without a cluster.
#
#   deploy/check.sh [rules | chart]
#
# Without an argument both, the chart only where helm is installed.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cd "$root"
. scripts/requirements.sh
chart=deploy/helm/ottla

fail() {
  echo "deploy/check: $*" >&2
  exit 1
}

# The dashboard's queries as recording rules, which promtool can parse.
dashboard_rules() {
  printf 'groups:\n- name: dashboard\n  rules:\n'
  grep -oE '"expr": "([^"\\]|\\.)*"' deploy/monitoring/dashboard.json |
    awk '{ gsub(/\$__rate_interval/, "1m"); print "  - {record: query" NR ", " $0 "}" }'
}

check_rules() {
  require_prometheus promtool "${CARGO_TARGET_DIR:-$root/target}/prometheus"
  promtool check config deploy/monitoring/prometheus.yml
  promtool check rules <(dashboard_rules)
  promtool test rules deploy/alerts.test.yml
  # The suite `alerts` checks this too, but it runs only before releases.
  local alert
  while read -r alert; do
    grep -q "^@fires(.*\"$alert\"" tests/deploy/faults.py || fail "no fault fires $alert; add one to tests/deploy/faults.py"
  done < <(sed -n 's/^ *- alert: //p' deploy/alerts.yml)
}

values=(--set 'clusterId=check,internalTls.stage=none' --set-literal 'brokers.advertisedAddress=kafka-{id}.example.com:9092')
render() { helm template ottla $chart "${values[@]}" "$@"; }
stateful_sets() { render "$@" | sed -n '/^kind: StatefulSet/,/^---/p'; }

# refused KEY VALUE [TEXT]: rendering fails, and names the key or has the text.
refused() {
  local said
  if said=$(render --set-literal "$1=$2" 2>&1); then fail "the chart renders with $1=$2"; fi
  grep -qF -- "${3:-${1##*.}}" <<<"$said" || fail "the chart refuses $1=$2 without naming it: $said"
}

check_chart() {
  helm lint --strict $chart "${values[@]}"
  diff <(render) <(render) || fail "two renders differ"
  diff --ignore-matching-lines='^  replicas:' <(stateful_sets) <(stateful_sets --set brokers.count=5) ||
    fail "adding brokers would restart the other nodes"
  helm lint --strict $chart --set combined=true,tls.enabled=true,sasl.enabled=true,acls.enabled=true,rack.enabled=true
  [ "$(stateful_sets --set rack.enabled=true | grep -cF 'chart:/run/ottla:rack')" -eq 4 ] ||
    fail "the two containers of both brokers and controllers must read their racks"
  local own=(--set 'tls.existingSecret=a,sasl.existingSecret=b,internalTls.existingSecret=c,internalTls.stage=require')
  diff <(render "${own[@]}") <(render "${own[@]}") || fail "two renders with existing Secrets differ"
  # --reuse-values leaves out the defaults that the previous chart did not have.
  local missing=() key
  for key in hasDefaults addressing minReadySeconds tls sasl provisioning securityContext brokers.affinity brokers.journal; do
    missing+=(--set "$key=null")
  done
  diff <(render) <(render "${missing[@]}") || fail "--reuse-values would render something else"
  [ "$(render --set brokers.journal.size=4Gi | grep -c -e 'name: journal' -e '^ *ottla.journal.dir=')" = 4 ] ||
    fail "brokers.journal does not add one key, one claim and two mounts"
  [ "$(render "${own[@]}" --set acls.enabled=true | grep -c -e 'name: ottla-provisioned' -e '--previous=')" = 3 ] ||
    fail "empty lists must be applied and recorded too, so that the last ACL is revoked"
  local setting
  [ "$(stateful_sets | grep -c 'resource: requests.memory')" = 4 ] || fail "a node without a memory limit must get its request"
  for setting in resources.limits.memory=2Gi resources.requests.memory={0Mi,512m} resources=null 'config.ottla\.memory\.limit\.bytes=4000000000'; do
    [ "$(stateful_sets --set "brokers.$setting" | grep -c 'resource: requests.memory')" = 2 ] ||
      fail "with brokers.$setting, only the controllers must get their memory request"
  done
  refused 'extraProtocols[0]' SSL extraProtocols
  refused internalTls.stage on
  refused internalTls.stage auto "cannot see the running release"
  refused sasl.adminUser 'a;User:b'
  refused tieredStorage.region eu-west-1 tieredStorage.url
  refused serviceAccount.annotations.role reader serviceAccount.create
  refused 'provisioning.users[0].name' billing passwordSecret
  refused clusterId 'with spaces'
  refused brokers.advertisedAddress 'kafka.example.com:9092'
  refused brokers.advertisedAddress 'kafka-{id}.example.com'
  refused brokers.misspelt 1
  refused config.listeners 'PLAINTEXT://:1'
  echo "chart: two renders are equal, scaling changes no pod, bad values are refused by name"
}

case "${1:-both}" in
  rules) check_rules ;;
  chart)
    has helm || fail "helm is not installed: https://helm.sh/docs/intro/install/"
    check_chart
    ;;
  both)
    check_rules
    if has helm; then check_chart; else echo "deploy/check: helm is not installed, the chart is not checked"; fi
    ;;
  *) fail "there is no check '$1': there are rules and chart" ;;
esac
