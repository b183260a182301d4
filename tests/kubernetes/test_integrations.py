"""Certificates, users, monitoring and the object store."""

import http.client
import socket
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

import readme
from cluster import NODE
from commands import CommandError, apply, get, resource, self_signed, until
from release import SINGLE, Release, secret

SECURED, CLIENT_FILE = readme.values("TLS, logins and ACLs"), readme.script("TLS, logins and ACLs", 1)
OWN_SECRET, CERT_MANAGER = readme.values("Your own certificate"), readme.values("Your own certificate", 1)
USER_SECRET, DECLARED = readme.script("Topics and users"), readme.values("Topics and users", 1)
BUCKET_SECRET, TIERED = readme.script("Tiered storage"), readme.values("Tiered storage", 1)
NODE_PORTS, MONITORING = readme.values("Addresses"), readme.values("Monitoring")


def test_generated_credentials_work_on_a_node_port_and_change_without_a_restart(release: Release) -> None:
    release.install(SINGLE, SECURED, NODE_PORTS)
    release.shell(CLIENT_FILE)
    release.connect(9096)
    release.assert_healthy()
    release.ottla("topics create orders")
    release.write("orders", 10)
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((get("pod", "kafka-broker-1")["status"]["podIP"], 9092))

    before = release.ready(), secret("kafka-server-tls", "tls.crt")
    apply(resource("v1", "Secret", "kafka-admin", stringData={"password": "another password"}))
    release.upgrade()
    with pytest.raises(CommandError, match="credentials"):
        release.ottla("topics list")
    release.shell(CLIENT_FILE)
    release.connection[1] = f"{NODE}:31001"
    assert release.read("orders") == list(range(10))
    assert (release.ready(), secret("kafka-server-tls", "tls.crt")) == before


def test_a_declared_user_may_use_only_the_declared_topic(release: Release) -> None:
    release.shell(USER_SECRET)
    release.install(SINGLE, SECURED, DECLARED)
    release.shell(CLIENT_FILE)
    release.connect(9096)
    assert len(release.rows("topics describe invoices")) == 6
    assert "2592000000" in release.ottla("configs describe --topic invoices")
    assert "10485760" in release.ottla("quotas list --output json")
    release.shell(CLIENT_FILE.replace("kafka-admin", "billing").replace('"admin"', '"billing"'))
    release.write("invoices", 10)
    with pytest.raises(CommandError, match="AUTHORIZATION_FAILED"):
        release.ottla("topics create other")


def issue(release: Release, name: str, hosts: list[str]) -> str:
    """Writes a Secret as cert-manager does, and makes the client trust its certificate."""
    paths = self_signed(release.folder / "tls", "/CN=kafka", [f"DNS:{host}" for host in hosts])
    files = {path.name: path.read_text() for path in paths}
    apply(resource("v1", "Secret", name, type="kubernetes.io/tls", stringData=files))
    settings = f"security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={paths[0]}\n"
    (release.folder / "client.properties").write_text(settings)
    release.connect(9093)
    return files["tls.crt"]


def test_a_renewed_secret_is_used_without_a_restart(release: Release) -> None:
    issue(release, "kafka-tls", [f"*.{release.domain}"])
    release.install(SINGLE, OWN_SECRET)
    before = release.ready()
    renewed = issue(release, "kafka-tls", [f"*.{release.domain}"])
    until("the broker presents the new certificate", lambda: release.presents(renewed, 9093))
    assert release.ready() == before

    release.set(CERT_MANAGER, {"tls": {"existingSecret": ""}})
    release.helm("upgrade", "--wait=hookOnly")
    request = get("certificate", "kafka")["spec"]
    assert request["issuerRef"] == CERT_MANAGER["tls"]["issuerRef"]
    issued = issue(release, request["secretName"], request["dnsNames"])
    until("the broker presents the issued certificate", lambda: release.presents(issued, 9093))


def test_the_pod_monitor_has_what_a_scrape_needs(release: Release) -> None:
    release.install(SINGLE, MONITORING)
    tls = get("podmonitor", "kafka")["spec"]["podMetricsEndpoints"][0]["tlsConfig"]
    identity = release.folder / "scraper.pem"
    identity.write_text(secret(**tls["cert"]["secret"]) + secret(**tls["keySecret"]))
    context = ssl.create_default_context(cadata=secret(**tls["ca"]["secret"]))
    context.load_cert_chain(identity)
    for pod, prefix in [("kafka-broker-1", b"\nkafka_server_"), ("kafka-controller-1001", b"\nkafka_controller_")]:
        connection = http.client.HTTPConnection(get("pod", pod)["status"]["podIP"], 19092, timeout=30)
        connection.connect()
        connection.sock = context.wrap_socket(connection.sock, server_hostname=tls["serverName"])
        connection.request("GET", "/metrics")
        assert prefix in connection.getresponse().read()
    rules = get("prometheusrule", "kafka")["spec"]["groups"][0]["rules"]
    assert "NoActiveController" in [rule.get("alert") for rule in rules]


def test_brokers_sign_requests_to_the_bucket_with_the_secret(release: Release) -> None:
    requests: list[tuple[str, str]] = []

    class Store(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            requests.append((self.path, self.headers["Authorization"]))
            self.send_response_only(403)
            self.end_headers()

        do_PUT = do_HEAD = do_GET

    with ThreadingHTTPServer((NODE, 0), Store) as store:
        threading.Thread(target=store.serve_forever, daemon=True).start()
        release.shell(f"ACCESS_KEY_ID=test-id SECRET_ACCESS_KEY=test-key\n{BUCKET_SECRET}")
        release.install(SINGLE, TIERED, {"tieredStorage": {"endpoint": f"http://{NODE}:{store.server_port}"}})
        until("the store gets a request", lambda: requests)
        store.shutdown()
    path, signature = requests[0]
    assert path.startswith("/my-bucket")
    assert "Credential=test-id/" in signature and "/eu-west-1/" in signature
