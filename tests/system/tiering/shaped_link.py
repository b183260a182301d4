"""A link with a rate, a round trip and a router's queue, between this network namespace's loopback address and itself.

Connections to `FAR` pass through a TUN device, and reach the server that listens on 127.0.0.1 at the same port. Both ends use the
kernel's TCP, so their windows, buffers and retransmissions are real. It needs no traffic control in the kernel.
"""

import collections
import fcntl
import multiprocessing
import os
import select
import struct
import subprocess
import time
from pathlib import Path
from typing import Self

FAR = "127.0.0.3"
UP, DOWN = 0, 1
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
# A packet that would wait longer than this or than the round trip is dropped.
MIN_QUEUE_SECONDS = 0.05


class ShapedLink:
    """Each direction has the full rate. `UP` leads to `port`. `carried` counts whole packets, including repeated ones."""

    def __init__(self, port: int) -> None:
        self._port, self._name = port, f"link{port}"
        self._shape = multiprocessing.RawArray("d", [float("inf"), 0.0])
        self.carried = multiprocessing.RawArray("q", 2)

    def __enter__(self) -> Self:
        self._ip(f"tuntap add {self._name} mode tun")
        # With an IPv6 address, the C library would stop resolving IPv4 addresses in this namespace.
        for setting in ("ipv4/conf/{}/route_localnet", "ipv4/conf/{}/accept_local", "ipv6/conf/{}/disable_ipv6"):
            if (path := Path("/proc/sys/net", setting.format(self._name))).exists():
                path.write_text("1")
        self._ip(f"link set {self._name} up txqueuelen 10000 mtu 65000")
        self._ip(f"route add {FAR} dev {self._name} src 127.0.0.1 table local")
        process = multiprocessing.get_context("spawn").Process(target=self._forward, daemon=True)
        process.start()
        self._process = process
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.join()
        self._ip(f"link delete {self._name}")

    def shape(self, megabits: float, round_trip_ms: float) -> None:
        """Faster links get larger packets, so that Python can forward them."""
        self._ip(f"link set {self._name} mtu {1500 if megabits <= 25 else 9000 if megabits <= 100 else 65000}")
        self._shape[:] = [megabits * 125_000, round_trip_ms / 1000]

    @staticmethod
    def _ip(command: str) -> None:
        subprocess.run(["ip", *command.split()], check=True)

    def _forward(self) -> None:
        device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", self._name.encode(), IFF_TUN | IFF_NO_PI))
        queues: list[collections.deque[tuple[float, bytes]]] = [collections.deque(), collections.deque()]
        free_at = [0.0, 0.0]
        while True:
            now, (rate, round_trip) = time.monotonic(), self._shape[:]
            for direction, queue in enumerate(queues):
                while queue and queue[0][0] <= now:
                    self.carried[direction] += os.write(device, queue.popleft()[1])
            wait = min((queue[0][0] - now for queue in queues if queue), default=1)
            if not select.select([device], [], [], wait)[0]:
                continue
            packet, now = os.read(device, 1 << 16), time.monotonic()
            # TCP over IPv4, without options.
            if packet[0] != 0x45 or packet[9] != 6:
                continue
            direction = UP if int.from_bytes(packet[22:24]) == self._port else DOWN
            if free_at[direction] - now <= max(round_trip, MIN_QUEUE_SECONDS):
                free_at[direction] = max(free_at[direction], now) + len(packet) / rate
                # Swapping the addresses changes no checksum.
                swapped = b"".join((packet[:12], packet[16:20], packet[12:16], packet[20:]))
                queues[direction].append((free_at[direction] + round_trip / 2, swapped))
