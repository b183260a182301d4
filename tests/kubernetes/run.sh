#!/usr/bin/env bash
# Tests the Helm chart on a real one-node Kubernetes, which pulls no image and has no route to the outside.
#
#   tests/kubernetes/run.sh [PYTEST ARGUMENT…]
#
# OTTLA_BIN names a binary to use instead of a development build. OTTLA_LAST_RELEASE_BIN names the binary that the last
# release's chart installs, which is the same one by default.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$root"
# shellcheck source=/dev/null
. scripts/requirements.sh
require root cgroup-v1 history micromamba dpkg-deb ip nft openssl strip python3
require_ottla
tools=$(realpath -m "${CARGO_TARGET_DIR:-target}/test-kubernetes")

if [ ! -x "$tools/conda/bin/kubelet" ]; then
  again micromamba create --quiet -y -p "$tools/conda" -c conda-forge kubernetes-{server,node,client}=1.34 kubernetes-helm=4 etcd coredns
fi
# An installed containerd would start a service on the host.
if [ ! -x "$tools/debian/usr/sbin/runc" ]; then
  mkdir -p "$tools/debian"
  for package in containerd containernetworking-plugins runc; do
    again env --chdir "$tools" apt-get -qq download $package
    dpkg-deb --extract "$tools/$package"_*.deb "$tools/debian"
    rm "$tools/$package"_*.deb
  done
fi
# shellcheck source=/dev/null
. tests/clients/venv.sh

# The empty environment keeps the caller's proxies and kubeconfig out.
exec env -i "PATH=$tools/conda/bin:$tools/debian/usr/bin:$tools/debian/usr/sbin:/usr/bin:/usr/sbin" \
  "PYTHONPATH=$root/tests/system" "CNI_PLUGINS=$tools/debian/usr/lib/cni" "LAST_RELEASE=${last_release:?}" \
  "OTTLA_BIN=$(realpath "$OTTLA_BIN")" "OTTLA_LAST_RELEASE_BIN=$(realpath "${OTTLA_LAST_RELEASE_BIN:-$OTTLA_BIN}")" \
  tests/kubernetes/sandbox.sh "$(realpath "${venv:?}")/bin/python" -B -m pytest -p no:cacheprovider -v -s --tb=short tests/kubernetes "$@"
