"""A container of the image in IMAGE tiers to an https store. deploy/test.sh runs this with only Python's standard library."""

import json
import os
import socket
import subprocess
import tempfile
import unittest
from pathlib import Path

from support.waiting import poll
from tiering.mock_store import MockStore


def docker(*arguments, text=""):
    return subprocess.run(["docker", *arguments], input=text, capture_output=True, text=True, timeout=120, check=False)


def free_port():
    """`ottla dev` also listens 10,000 above its port."""
    for port in range(9100, 9900):
        try:
            with socket.create_server(("127.0.0.1", port)), socket.create_server(("127.0.0.1", port + 10_000)):
                return port
        except OSError:
            continue
    raise AssertionError("no port is free")


class Image(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.store, self.port = self.enterContext(MockStore(self.folder)), free_port()
        self.settings = self.store.settings() | {"remote.log.manager.task.interval.ms": 250, "ottla.tier.ca.file": "/ca.pem"}

    def start(self):
        options = ("--detach", "--network=host", f"--volume={self.folder}/ca.pem:/ca.pem:ro")
        settings = (f"--set={key}={value}" for key, value in self.settings.items())
        started = docker("run", *options, os.environ["IMAGE"], "dev", "--data=/var/lib/ottla/dev", f"--port={self.port}", *settings)
        self.assertEqual(started.returncode, 0, started.stderr)
        self.container = started.stdout.strip()
        self.addCleanup(docker, "rm", "--force", self.container)

    def ottla(self, line, text=""):
        server = f"--env=OTTLA_BOOTSTRAP_SERVER=127.0.0.1:{self.port}"
        return docker("exec", "--interactive", server, self.container, "ottla", *line.split(), text=text).stdout

    def wait_for_row(self, line, condition):
        def rows():
            return json.loads(self.ottla(f"{line} --output json") or "[]")

        if not poll(lambda: any(map(condition, rows()))):
            self.fail(f"{line}: {rows()} {docker('logs', '--tail=5', self.container)}")

    def test_the_image_starts_with_its_own_roots_and_rejects_a_private_authority(self):
        del self.settings["ottla.tier.ca.file"]
        self.start()
        self.wait_for_row("tier brokers", lambda row: "ottla.tier.ca.file" in (row["problem"] or ""))

    def test_records_are_uploaded_evicted_and_read_back(self):
        self.start()
        self.wait_for_row("tier brokers", lambda row: not row["problem"])
        self.ottla("topics create orders --partitions 1 --config remote.storage.enable=true --config local.retention.ms=1")
        self.ottla("produce orders", "record\n")
        self.wait_for_row("tier status orders", lambda row: row["local_start"] == 1)
        self.assertEqual(self.ottla("consume orders --from-beginning --exit"), "record\n")
        self.assertTrue(self.store.segments())
