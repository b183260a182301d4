"""A multipart upload, a cold read, a restore, an adoption and a purge on real servers over TLS, with explicit keys."""

import base64
import hmac
import json
import os
import socket
import subprocess
from email.utils import formatdate

import pytest

from support.paths import TARGET
from support.waiting import wait_for
from tiering.mock_store import issue_certificate
from tiering.tiered import TieringTest

pytestmark = pytest.mark.slow


def free_ports(count):
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [listener.getsockname()[1] for listener in sockets]
    for listener in sockets:
        listener.close()
    return ports


class Servers(TieringTest):
    def serve(self, *command, **environment):
        issue_certificate(self.folder)
        output = self.enterContext((self.folder / "server.log").open("w"))
        server = self.enterContext(subprocess.Popen(command, cwd=self.folder, env=os.environ | environment, stdout=output, stderr=output))
        self.addCleanup(server.kill)

    def create_bucket(self, url, *options):
        command = ["curl", "--fail", "--max-time", "30", "--noproxy", "*", "--cacert", self.folder / "ca.pem", "-X", "PUT", *options, url]
        wait_for("the bucket", lambda: subprocess.run(command, capture_output=True, check=False).returncode == 0, timeout=240)

    def check_life_cycle(self, settings):
        settings = {f"ottla.tier.{key}": value for key, value in (settings | {"ca.file": self.folder / "ca.pem"}).items()}
        old, values = self.cluster(settings), [bytes([number]) * 900_000 for number in range(11)]
        old.create("orders", [1])
        for value in values:
            old.produce("orders", [(None, value)])
        old.alter("orders", "remote.storage.enable=true", "local.retention.ms=1")
        old.wait_for_column("orders", "local_start")
        wait_for("the backup", lambda: [row["result"] for row in old.rows("tier", "verify")] == ["intact"])
        old.kill(*old.nodes)
        new = self.cluster(settings)
        (source,) = (row["backup"] for row in new.rows("tier", "backups"))
        new.ottla("tier", "restore")
        self.assertTrue(new.values("orders") == values)
        new.ottla("tier", "adopt", "--all", "--yes")
        new.ottla("topics", "delete", "--purge", "orders")
        wait_for("the purge", lambda: [row["remote"] for row in new.rows("tier", "verify", "--quick", "--from", source)] == [0])

    def test_seaweedfs(self):
        names = [f"{part}.port{kind}" for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]
        ports = dict(zip(names, free_ports(len(names)), strict=True))
        identity = {"name": "test", "credentials": [{"accessKey": "test", "secretKey": "testsecret"}], "actions": ["Admin"]}
        (self.folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        options = ports | {"dir": ".", "ip": "127.0.0.1", "ip.bind": "127.0.0.1", "master.telemetry": "false", "s3.port.iceberg": 0}
        options |= {"master.volumeSizeLimitMB": 256, "volume.max": 64, "volume.minFreeSpace": 0}
        options |= {"s3.config": "s3.json", "s3.cert.file": "server.pem", "s3.key.file": "server.key"}
        options |= {f"{part}.localSocket": self.folder / f"{part}.sock" for part in ("s3", "filer")}
        self.serve("weed", "server", "-s3", *(f"-{name}={value}" for name, value in options.items()))
        endpoint = f"https://127.0.0.1:{ports['s3.port']}"
        signed = ("--user", "test:testsecret", "--aws-sigv4", "aws:amz:us-east-1:s3", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD")
        self.create_bucket(f"{endpoint}/bucket", *signed)
        key = {"access.key.id": "test", "secret.access.key": "testsecret"}
        self.check_life_cycle({"url": "s3://bucket/prefix", "endpoint": endpoint, "checksums": "true"} | key)

    def test_azurite(self):
        azurite = TARGET / "azurite/node_modules/.bin/azurite-blob"
        if not azurite.exists():
            subprocess.run(["npm", "install", "--silent", "--ignore-scripts", "--prefix", TARGET / "azurite", "azurite@3.35.0"], check=True)
        (port,), secret = free_ports(1), os.urandom(32)
        key, endpoint = base64.b64encode(secret).decode(), f"https://127.0.0.1:{port}/account"
        options = f"--blobHost 127.0.0.1 --blobPort {port} --cert server.pem --key server.key --disableTelemetry --skipApiVersionCheck"
        self.serve(azurite, "--silent", *options.split(), AZURITE_ACCOUNTS=f"account:{key}")
        headers = [f"x-ms-date:{formatdate(usegmt=True)}", "x-ms-version:2021-08-06"]
        signed = "\n".join(["PUT", *[""] * 11, *headers, "/account/account/bucket", "restype:container"])
        headers.append(f"Authorization: SharedKey account:{base64.b64encode(hmac.digest(secret, signed.encode(), 'sha256')).decode()}")
        self.create_bucket(f"{endpoint}/bucket?restype=container", *(f"-H{header}" for header in headers))
        self.check_life_cycle({"url": "az://bucket/prefix", "endpoint": endpoint, "access.key.id": "account", "secret.access.key": key})
