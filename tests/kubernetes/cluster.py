"""Starts a one-node Kubernetes inside sandbox.sh. Its processes end with the sandbox."""

import json
import os
import socket
import subprocess
from pathlib import Path
from resource import RLIMIT_NOFILE, getrlimit

from commands import apply, resource, run, self_signed, until
from images import import_image

NODE = "192.0.2.1"
ZONE = "zone-a"
REPOSITORY = "registry.example.com/ottla"
_PODS, _SERVICES, _API_SERVICE = "198.18.0.0/20", "198.51.100.0/24", "198.51.100.1"
_HOME = Path.home()
_KUBECONFIG = f"--kubeconfig={_HOME}/.kube/config"


def start() -> None:
    assert [name for _, name in socket.if_nameindex()] == ["lo"], "start these tests with tests/kubernetes/run.sh"
    links = f"""link set lo up
        link add node type veth peer name unused
        link set unused up
        link set node up
        address add {NODE}/32 dev node
        route add {_SERVICES} dev node\n"""
    run("ip", "-batch", "-", stdin=links)
    _control_plane()
    _runtime()
    _worker()
    _volumes()
    _custom_resources()


def _spawn(program: str, arguments: str) -> None:
    with (_HOME / f"{program}.log").open("w") as log:
        subprocess.Popen([program, *arguments.split()], cwd=_HOME, stdout=log, stderr=log)


def _control_plane() -> None:
    server, server_key = self_signed(_HOME / "api", "/CN=api", [f"IP:{NODE}", f"IP:{_API_SERVICE}"])
    client, client_key = self_signed(_HOME / "test", "/O=system:masters/CN=test", ["DNS:test"])
    for setting in [
        f"set-cluster test --server=https://{NODE}:6443 --certificate-authority={server}",
        f"set-credentials test --client-certificate={client} --client-key={client_key}",
        "set-context test --cluster=test --user=test",
        "use-context test",
    ]:
        run("kubectl", "config", *setting.split())
    _spawn("etcd", "--unsafe-no-fsync")
    _spawn(
        "kube-apiserver",
        f"""--etcd-servers=http://127.0.0.1:2379 --advertise-address={NODE} --service-cluster-ip-range={_SERVICES}
        --tls-cert-file={server} --tls-private-key-file={server_key} --client-ca-file={client} --authorization-mode=RBAC
        --service-account-issuer=test --service-account-key-file={server}
        --service-account-signing-key-file={server_key} --kubelet-preferred-address-types=InternalIP""",
    )
    until("the API server is ready", lambda: run("kubectl", "get", "--raw=/readyz"))
    alone = f"{_KUBECONFIG} --leader-elect=false --secure-port=0"
    _spawn("kube-scheduler", alone)
    _spawn(
        "kube-controller-manager",
        f"{alone} --root-ca-file={server} --flex-volume-plugin-dir=/run/flex --node-monitor-grace-period=1h",
    )


def _runtime() -> None:
    bridge = {"type": "bridge", "isDefaultGateway": True, "hairpinMode": True}
    network = {"cniVersion": "0.4.0", "name": "test", "ipam": {"type": "host-local", "subnet": _PODS}, **bridge}
    (_HOME / "cni").mkdir()
    (_HOME / "cni/test.conf").write_text(json.dumps(network))
    (_HOME / "containerd.toml").write_text(f"""version = 2
        disabled_plugins = ["io.containerd.snapshotter.v1.aufs"]
        [plugins."io.containerd.grpc.v1.cri"]
        cni = {{conf_dir = "{_HOME}/cni", bin_dir = "{os.environ["CNI_PLUGINS"]}"}}
        disable_apparmor = true
        restrict_oom_score_adj = true
        sandbox_image = "localhost/sleep:1"
    """)
    _spawn("containerd", "--config=containerd.toml")
    until("containerd responds", lambda: run("ctr", "version"))
    import_image(["localhost/sleep:1"], "/usr/bin/sleep", "sleep", "infinity")
    import_image([f"{REPOSITORY}:1", f"{REPOSITORY}:2"], os.environ["OTTLA_BIN"], "ottla")
    import_image([f"{REPOSITORY}:released"], os.environ["OTTLA_LAST_RELEASE_BIN"], "ottla")


def _worker() -> None:
    _spawn(
        "kubelet",
        f"""{_KUBECONFIG} --node-ip={NODE} --node-labels=topology.kubernetes.io/zone={ZONE} --cluster-dns={NODE}
        --cluster-domain=cluster.local --resolv-conf= --protect-kernel-defaults --oom-score-adj=0 --fail-swap-on=false
        --max-open-files={getrlimit(RLIMIT_NOFILE)[1]} --make-iptables-util-chains=false --volume-plugin-dir=/run/flex
        --eviction-hard=memory.available<1Mi --image-gc-high-threshold=100 --sync-frequency=15s""",
    )
    until("the node is ready", lambda: run("kubectl", "wait", "--for=condition=Ready", "node/worker"))
    # Zeros leave the connection tracker's settings alone.
    _spawn(
        "kube-proxy",
        f"""{_KUBECONFIG} --proxy-mode=nftables --cluster-cidr={_PODS} --oom-score-adj=0 --conntrack-max-per-core=0
        --conntrack-tcp-timeout-close-wait=0 --conntrack-tcp-timeout-established=0""",
    )
    (_HOME / "Corefile").write_text(f""". {{
        cache 30
        kubernetes cluster.local {{
            ttl 30
            kubeconfig {_HOME}/.kube/config
        }}
    }}""")
    _spawn("coredns", "-conf=Corefile")
    until("names resolve", lambda: socket.gethostbyname("kubernetes.default.svc.cluster.local"))


def _volumes() -> None:
    storage = resource("storage.k8s.io/v1", "StorageClass", "folders", provisioner="kubernetes.io/no-provisioner")
    storage["metadata"]["annotations"] = {"storageclass.kubernetes.io/is-default-class": "true"}
    on_worker = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["worker"]}]}
    volumes = []
    for number in range(60):
        folder = _HOME / f"volumes/folder-{number}"
        (folder / "lost+found").mkdir(parents=True)
        spec = {
            "storageClassName": "folders",
            "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": "1Ti"},
            "local": {"path": str(folder)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [on_worker]}},
        }
        volumes.append(resource("v1", "PersistentVolume", folder.name, spec=spec))
    apply({**storage, "allowVolumeExpansion": True}, *volumes)


def _custom_resources() -> None:
    """Lets the API server store the operators' resources. The tests act on them."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    monitoring = "monitoring.coreos.com"
    for group, kind in [("cert-manager.io", "Certificate"), (monitoring, "PodMonitor"), (monitoring, "PrometheusRule")]:
        plural = f"{kind.lower()}s"
        spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": versions}
        apply(resource("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{plural}.{group}", spec=spec))
