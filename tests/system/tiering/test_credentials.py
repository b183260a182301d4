"""Rotated keys and the clouds' workload identities, against mocks. `run.sh --isolated` starts this in a network namespace with only loopback,
because a broker whose identity is incomplete asks the cloud's metadata service."""

import json
import os
import select
import socket
import threading
from pathlib import Path
from socketserver import StreamRequestHandler, ThreadingTCPServer
from unittest import mock

import pytest

from support.waiting import wait_for
from tiering.mock_store import MockStore, error
from tiering.tiered import EVICTED, TieringTest

pytestmark = [pytest.mark.slow, pytest.mark.isolated]

INSTANCE = {"ottla.tier.instance.credentials": "true"}
AWS_KEY = {"AccessKeyId": "role", "SecretAccessKey": "secret", "Expiration": "2099-01-01T00:00:00Z"}
BEARER = json.dumps({"access_token": "granted", "expires_in": 3600})


def setUpModule():
    routes = Path("/proc/net/route").read_text().splitlines()[1:]
    assert not routes, f"run this through run.sh --isolated: the namespace has routes and {socket.if_nameindex()}"


class Credentials(TieringTest):
    def setUp(self):
        super().setUp()
        self.mock = self.enterContext(MockStore(self.folder))
        self.identity = self.folder / "identity"
        self.identity.write_text("projected-token")
        self.enterContext(mock.patch.dict(os.environ, {"PATH": os.environ["PATH"], "OTTLA_BIN": os.environ["OTTLA_BIN"]}, clear=True))

    def demand(self, header, value, issue=lambda _: None):
        """The store accepts only requests with this header. `issue` answers those for a token."""
        self.mock.intercept = lambda request: issue(request) or (request.headers[header] != value and error(403, "AccessDenied"))

    def check_tiering(self, settings):
        cluster = self.cluster(self.mock.location | settings)
        cluster.create("orders", [1], EVICTED)
        cluster.write("orders", b"first", until="local_start")
        self.assertEqual(cluster.values("orders"), [b"first"])
        return cluster

    def test_an_unknown_authority_is_rejected_with_the_remedy(self):
        settings = {key: value for key, value in self.mock.settings().items() if key != "ottla.tier.ca.file"}
        self.cluster(settings, has_store=False).wait_for_problem("ottla.tier.ca.file")

    def test_an_error_has_the_stores_code_and_its_remedy_and_no_token(self) -> None:
        cluster = self.cluster(self.mock.settings())
        for status, code, remedy in (
            (403, "RequestTimeTooSkewed", "Synchronize the clocks"),
            (400, "InvalidToken", "Renew the token"),
            (301, "PermanentRedirect", "ottla.tier.region"),
        ):
            response = status, f"<Error><Code>{code}</Code><Token-0>hunter2</Token-0></Error>"
            self.mock.intercept = lambda _, response=response: response
            cluster.wait_for_problem(code)
            cluster.wait_for_problem(remedy)
        self.assertNotIn("hunter2", cluster.log(1))

    def test_a_store_that_only_the_proxy_reaches(self) -> None:
        store = self.mock.server_address

        class Tunnel(StreamRequestHandler):
            def handle(self) -> None:
                while self.rfile.readline().strip():
                    pass
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
                with socket.create_connection(store) as upstream:
                    other = {self.connection: upstream, upstream: self.connection}
                    while data := (source := select.select(list(other), [], [])[0][0]).recv(65536):
                        other[source].sendall(data)

        proxy = self.enterContext(ThreadingTCPServer(("127.0.0.1", 0), Tunnel))
        proxy.daemon_threads = True
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        self.addCleanup(proxy.shutdown)
        closed = self.enterContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        os.environ["HTTPS_PROXY"] = f"http://127.0.0.1:{proxy.server_address[1]}"
        cluster = self.check_tiering(self.mock.settings() | {"ottla.tier.endpoint": f"https://127.0.0.1:{closed.getsockname()[1]}"})
        self.assertEqual(cluster.log(1).count("use the proxy, because"), 1)

    def test_a_session_token_is_rotated_without_a_restart(self):
        file = self.folder / "credentials"

        def rotate(token):
            file.write_text(f"access.key.id=id\nsecret.access.key=secret\nsession.token={token}\n")
            self.demand("x-amz-security-token", token)

        rotate("monday")
        cluster = self.check_tiering({"ottla.tier.credentials.file": file})
        file.write_text("")
        cluster.wait_for_problem("ottla.tier.credentials.file")
        cluster.write("orders", b"with the previous key")
        rotate("tuesday")
        cluster.write("orders", b"with the new key")
        self.assertNotIn("tuesday", cluster.log(1))

    def test_eks_web_identity(self):
        response = "".join(f"<{name}>{value}</{name}>" for name, value in (AWS_KEY | {"SessionToken": "granted"}).items())
        for element in ("Credentials", "AssumeRoleWithWebIdentityResult", "AssumeRoleWithWebIdentityResponse"):
            response = f"<{element}>{response}</{element}>"
        self.demand("x-amz-security-token", "granted", lambda r: "projected-token" in r.path + str(r.body) and (200, response))
        os.environ.update(AWS_WEB_IDENTITY_TOKEN_FILE=str(self.identity), AWS_ROLE_ARN="role", AWS_ENDPOINT_URL_STS=self.mock.endpoint)
        os.environ.update(AWS_EC2_METADATA_SERVICE_ENDPOINT=self.mock.endpoint)
        self.check_tiering(INSTANCE)

    def test_eks_pod_identity(self):
        response = json.dumps(AWS_KEY | {"Token": "granted"})
        self.demand("x-amz-security-token", "granted", lambda r: r.headers["Authorization"] == "projected-token" and (200, response))
        os.environ.update(AWS_CONTAINER_CREDENTIALS_FULL_URI=self.mock.endpoint, AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=str(self.identity))
        os.environ.update(AWS_EC2_METADATA_SERVICE_ENDPOINT=self.mock.endpoint)
        self.check_tiering(INSTANCE)

    def test_gke_workload_identity(self):
        issuer = self.enterContext(MockStore())
        issuer.intercept = lambda _: (200, BEARER)
        self.demand("Authorization", "Bearer granted")
        os.environ.update(dict.fromkeys(("GCE_METADATA_HOST", "GCE_METADATA_IP"), f"127.0.0.1:{issuer.server_port}"))
        self.check_tiering(INSTANCE | {"ottla.tier.url": "gs://bucket/prefix"})

    def test_aks_workload_identity(self):
        """The mock does not have Azure's listings, so this ends with the first write."""
        self.demand("Authorization", "Bearer granted", lambda r: r.path.startswith("/tenant/") and b"projected" in r.body and (200, BEARER))
        os.environ.update(AZURE_CLIENT_ID="client", AZURE_TENANT_ID="tenant", AZURE_FEDERATED_TOKEN_FILE=str(self.identity))
        os.environ.update(AZURE_AUTHORITY_HOST=f"{self.mock.endpoint}/", IDENTITY_ENDPOINT=self.mock.endpoint)
        azure = {"ottla.tier.url": "az://bucket/prefix", "ottla.tier.access.key.id": "account"}
        self.cluster(self.mock.location | INSTANCE | azure, has_store=False)
        wait_for("the marker", lambda: self.mock.objects)

    def test_a_shared_access_signature_is_sent_and_never_shown(self):
        self.mock.intercept = lambda request: request.query.get("sig") == ["hunter2"] and error(409, "SignatureSeen")
        (self.folder / "credentials").write_text("access.key.id=account\nsas.token=sv=1&sig=hunter2\n")
        azure = {"ottla.tier.url": "az://bucket", "ottla.tier.credentials.file": self.folder / "credentials"}
        cluster = self.cluster(self.mock.location | azure, has_store=False)
        cluster.wait_for_problem("409")
        self.assertNotIn("hunter2", str(cluster.rows("tier", "brokers")) + cluster.log(1))
