"""An object store in memory on loopback, with the requests that S3 and Google's XML API share. It checks no signatures."""

import ssl
import subprocess
import threading
import time
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, unquote, urlsplit
from xml.etree import ElementTree


def issue_certificate(folder):
    """Writes ca.pem, and server.pem with server.key for 127.0.0.1."""
    request = ["openssl", "req", "-x509", "-nodes", "-days", "2", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    leaf = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
    for name, options in (("ca", []), ("server", leaf)):
        files = ["-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.pem"]
        subprocess.run(request + files + options, cwd=folder, check=True, capture_output=True)


def error(status, code):
    return status, f"<Error><Code>{code}</Code></Error>"


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def respond(self):
        url = urlsplit(self.path)
        self.key, self.query = unquote(url.path).removeprefix("/bucket").lstrip("/"), parse_qs(url.query)
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.extra_headers = {"ETag": '"1"'}
        status, body = self.server.intercept(self) or self.execute(self.server.objects)
        body = body if isinstance(body, bytes) else body.encode()
        self.send_response(status)
        for name, value in (self.extra_headers | {"Content-Length": len(body)}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_POST = do_DELETE = respond

    def execute(self, objects):
        if self.command == "PUT":
            objects[self.key] = (self.body, time.time())
            return 200, ""
        if self.command == "DELETE":
            objects.pop(self.key, None)
            return 204, ""
        if self.command == "POST":
            keys = [element.text for element in ElementTree.fromstring(self.body).findall(".//{*}Key")]
            for key in keys:
                objects.pop(key, None)
            return 200, "<DeleteResult>" + "".join(f"<Deleted><Key>{key}</Key></Deleted>" for key in keys) + "</DeleteResult>"
        return self.read(objects.get(self.key)) if self.key else self.list(objects.copy())

    def read(self, stored):
        if stored is None:
            return error(404, "NoSuchKey")
        first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
        if not (part := stored[0][first : last + 1]):
            return error(416, "InvalidRange")
        self.extra_headers["Content-Range"] = f"bytes {first}-{first + len(part) - 1}/{len(stored[0])}"
        self.extra_headers["Last-Modified"] = formatdate(stored[1], usegmt=True)
        return 206, part

    def list(self, objects):
        prefix, entries = self.query.get("prefix", [""])[0], set()
        for key in (key for key in objects if key.startswith(prefix)):
            child, slash, _ = key.removeprefix(prefix).partition("/")
            if slash and "delimiter" in self.query:
                entries.add(f"<CommonPrefixes><Prefix>{prefix}{child}/</Prefix></CommonPrefixes>")
            else:
                size, modified = len(objects[key][0]), time.strftime("%FT%TZ", time.gmtime(objects[key][1]))
                entries.add(f"<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>{modified}</LastModified></Contents>")
        return 200, f"<ListBucketResult>{''.join(sorted(entries))}</ListBucketResult>"


class MockStore(ThreadingHTTPServer):
    """`intercept(request)` may return a status and a body in place of the store's. With a folder for certificates, it uses TLS."""

    request_queue_size = 256

    def __init__(self, certificates=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.objects, self.intercept = {}, lambda _: None
        self.endpoint = f"{'https' if certificates else 'http'}://127.0.0.1:{self.server_port}"
        self.location = {"ottla.tier.url": "s3://bucket/prefix", "ottla.tier.endpoint": self.endpoint}
        if certificates:
            issue_certificate(certificates)
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificates / "server.pem", certificates / "server.key")
            self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
            self.location["ottla.tier.ca.file"] = certificates / "ca.pem"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def handle_error(self, *_):
        """Brokers are killed in the middle of requests."""

    def settings(self, key_id="writer"):
        return self.location | {"ottla.tier.access.key.id": key_id, "ottla.tier.secret.access.key": "secret"}

    def segments(self):
        return [key for key in self.objects.copy() if key.endswith(".segment")]
