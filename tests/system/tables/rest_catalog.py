"""Iceberg's own REST catalog server, behind a gateway that adds TLS, logins, a prefix and faults."""

import contextlib
import json
import ssl
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

import requests

from support import java
from support.waiting import TIMEOUT
from tiering.mock_store import issue_certificate

SOURCES = Path(__file__).parent / "catalog"
# Every secret and token contains this.
MARKER = "hunter2"
SECRET = f"{MARKER}+&= %"
PREFIX = "catalogs/main%7Clake"


class Handler(BaseHTTPRequestHandler):
    server: Gateway

    def respond(self, body: bytes) -> tuple[int, Any]:
        gateway, authorization = self.server, self.headers["Authorization"]
        gateway.paths.append(self.path)
        # A careless server quotes the request.
        error = {"error": {"message": f"rejected {authorization} {body!r}"}}
        if gateway.failure:
            return gateway.failure, error
        if self.path == "/api/v1/oauth/tokens":
            expected = {"grant_type": "client_credentials", "client_id": "ottla", "client_secret": SECRET, "scope": "catalog"}
            return (200, {"access_token": gateway.token, "expires_in": 3600}) if dict(parse_qsl(body.decode())) == expected else (400, error)
        if authorization != f"Bearer {gateway.token}":
            return 401, error
        if self.path == "/api/v1/config?warehouse=s3%3A%2F%2Flake":
            return 200, {"defaults": {"prefix": "elsewhere"}, "overrides": {"prefix": PREFIX, "uri": f"{gateway.url}/elsewhere"}} | gateway.config
        response = gateway.ask(self.command, self.path.removeprefix(f"/api/v1/{PREFIX}/"), data=body)
        return response.status_code, response.json() if response.content else None

    def serve(self) -> None:
        status, value = self.respond(self.rfile.read(int(self.headers["Content-Length"] or 0)))
        body = b"" if value is None else json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Location", f"{self.server.url}/elsewhere")
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = do_DELETE = serve

    def log_message(self, *_: Any) -> None:
        pass


class Gateway(ThreadingHTTPServer):
    """While `failure` is set, every response has that status. Engines use `upstream` directly."""

    def __init__(self, folder: Path, upstream: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        issue_certificate(folder)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(folder / "server.pem", folder / "server.key")
        self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.upstream, self.url = upstream, f"https://127.0.0.1:{self.server_port}"
        self.failure, self.token = 0, f"{MARKER}-token"
        self.paths: list[str] = []
        self.config: dict[str, Any] = {}
        self.credentials = folder / "credentials"
        self.credentials.write_text(f"client.id=ottla\nclient.secret={SECRET}\n")
        keys = {"url": f"{self.url}/api/", "warehouse": "s3://lake", "ca.file": folder / "ca.pem", "credentials.file": self.credentials}
        self.settings = {f"ottla.iceberg.catalog.{key}": value for key, value in keys.items()}

    def ask(self, method: str, path: str, **options: Any) -> requests.Response:
        return requests.request(method, f"{self.upstream}/v1/{path}", timeout=TIMEOUT, **options)

    def metadata(self, table: str) -> Any:
        return self.ask("GET", f"namespaces/ottla/tables/{table}").json().get("metadata")

    def names(self) -> list[str]:
        return [table["name"] for table in self.ask("GET", "namespaces/ottla/tables").json()["identifiers"]]

    @contextlib.contextmanager
    def failing(self, status: int = 503) -> Iterator[None]:
        self.failure = status
        try:
            yield
        finally:
            self.failure = 0


@contextlib.contextmanager
def rest_catalog(folder: Path) -> Iterator[Gateway]:
    jars = java.FOLDER / "iceberg-catalog"
    java.install("fetch_jars", SOURCES / "pom.xml", jars)
    command = [*java.JAVA, "-cp", f"{jars}/libs/*", str(SOURCES / "CatalogServer.java"), str(folder)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        assert server.stdout
        with Gateway(folder, f"http://127.0.0.1:{int(server.stdout.readline())}") as gateway:
            threading.Thread(target=gateway.serve_forever, daemon=True).start()
            try:
                yield gateway
            finally:
                gateway.shutdown()
