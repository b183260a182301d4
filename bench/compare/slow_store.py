"""The S3 server of scripts/with-s3.sh, behind a proxy on loopback that delays every request."""

import contextlib
import os
import re
import socket
import threading
import time

from .clusters import run

LOOPBACK = "127.0.0.1"
KEY_ID, SECRET = "test", "testsecret"
PARALLEL_DOWNLOADS = 8


def yield_to_brokers() -> None:
    """Lowers the priority of the calling thread and its children, whose work would be done on another machine."""
    os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), 10)


class SlowStore:
    """The proxy. Its threads end with the program."""

    def __init__(self, server_port: int, latency_seconds: float) -> None:
        self.server_port, self.latency_seconds = server_port, latency_seconds
        self.listener = socket.create_server((LOOPBACK, 0), backlog=1024)
        self.endpoint = f"http://{LOOPBACK}:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def broker_settings(self, prefix: str) -> dict[str, object]:
        return {
            "ottla.tier.url": f"s3://ottla/{prefix}",
            "ottla.tier.endpoint": self.endpoint,
            "ottla.tier.access.key.id": KEY_ID,
            "ottla.tier.secret.access.key": SECRET,
        }

    def accept(self) -> None:
        yield_to_brokers()
        while True:
            client, _ = self.listener.accept()
            server = socket.create_connection((LOOPBACK, self.server_port))
            # Set while the next bytes from the client begin a request.
            is_idle = threading.Event()
            is_idle.set()
            for source, target in ((client, server), (server, client)):
                source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.forward, args=(source, target, is_idle, source is client), daemon=True).start()

    def forward(self, source: socket.socket, target: socket.socket, is_idle: threading.Event, is_request: bool) -> None:
        buffer = memoryview(bytearray(256 << 10))
        with contextlib.suppress(OSError):
            while count := source.recv_into(buffer):
                if not is_request:
                    is_idle.set()
                elif is_idle.is_set():
                    is_idle.clear()
                    time.sleep(self.latency_seconds)
                target.sendall(buffer[:count])
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    def curl(self, *arguments: object) -> str:
        signed = ["--user", f"{KEY_ID}:{SECRET}", "--aws-sigv4", "aws:amz:us-east-1:s3"]
        options = ["--silent", "--show-error", "--fail", "--noproxy", "*", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        return str(run(["curl", *options, *signed, *arguments], timeout=3600))

    def segment_keys(self, prefix: str) -> list[str]:
        """The segments among the first 1,000 objects below `prefix`."""
        return re.findall(r"<Key>([^<]*\.segment)</Key>", self.curl(f"{self.endpoint}/ottla?list-type=2&prefix={prefix}"))

    def download_slowly(self, prefix: str, bytes_per_second: float, seconds: float) -> None:
        """Downloads ranges of 2 MiB at a limited rate, without a broker."""
        url, size = f"{self.endpoint}/ottla/{self.segment_keys(prefix)[0]}", 2 << 20
        per_second = max(1, round(bytes_per_second / size))
        downloads = ["--output", "/dev/null", url] * per_second
        end = time.monotonic() + seconds
        while (began := time.monotonic()) < end:
            self.curl("--range", f"0-{size - 1}", "--parallel", "--parallel-max", PARALLEL_DOWNLOADS, *downloads)
            time.sleep(max(0.0, began + 1 - time.monotonic()))

    def download_megabytes_per_second(self, prefix: str) -> float:
        """Downloads segments in parallel, without a broker."""
        keys = self.segment_keys(prefix)
        downloads = [part for key in keys for part in ("--output", "/dev/null", f"{self.endpoint}/ottla/{key}")]
        parallel = ["--parallel", "--parallel-immediate", "--parallel-max", PARALLEL_DOWNLOADS]
        began = time.monotonic()
        sizes = self.curl(*parallel, "--write-out", "%{size_download}\n", *downloads)
        return sum(map(int, sizes.split())) / 1e6 / (time.monotonic() - began)
