"""The machines of a run, the links between them, and their name servers."""

import fcntl
import heapq
import os
import re
import select
import socket
import struct
import subprocess
import time
from pathlib import Path

from .waiting import in_background

MACHINES = (1, 2, 3)
SPARE_MACHINE = 4
CLIENT_MACHINE = 250
_TUNSETIFF, _IFF_TUN, _IFF_NO_PI = 0x400454CA, 0x1, 0x1000


def address(machine: int) -> str:
    return f"192.0.2.{machine}"


def host_name(machine: int) -> str:
    return f"machine-{machine}.test"


def _run(command: str) -> None:
    subprocess.run(command.split(), check=True)


class Loopback:
    """All machines share one network namespace, and packets stay in the kernel."""

    def __init__(self) -> None:
        _run("ip link set lo up")
        for machine in (*MACHINES, SPARE_MACHINE, CLIENT_MACHINE):
            _run(f"ip address add {address(machine)} dev lo")

    def command_prefix(self, machine: int) -> list[str]:
        return []


class Switch:
    """Each machine has a network namespace. A thread forwards the packets, because not every kernel has netem.

    The round trip applies between the cluster's machines, and not to clients.
    """

    def __init__(self, round_trip: float = 0) -> None:
        self.unplugged: set[int] = set()
        self._delay = round_trip / 2
        self._ports: dict[int, int] = {}
        # `ip netns` keeps its names in /run.
        _run("mount -t tmpfs tmpfs /run")
        for machine in (*MACHINES, CLIENT_MACHINE):
            name, ip = f"machine-{machine}", "ip"
            self._ports[machine] = os.open("/dev/net/tun", os.O_RDWR)
            fcntl.ioctl(self._ports[machine], _TUNSETIFF, struct.pack("16sH22x", name.encode(), _IFF_TUN | _IFF_NO_PI))
            if machine != CLIENT_MACHINE:
                _run(f"ip netns add {name}")
                _run(f"ip link set {name} netns {name}")
                ip = f"ip -netns {name}"
            _run(f"{ip} link set lo up")
            _run(f"{ip} address add {address(machine)}/24 dev {name}")
            _run(f"{ip} link set {name} txqueuelen 10000 up")
        in_background(self._forward)

    def command_prefix(self, machine: int) -> list[str]:
        return ["nsenter", f"--net=/run/netns/machine-{machine}"]

    def _forward(self) -> None:
        queue: list[tuple[float, int, bytes]] = []
        while True:
            timeout = max(queue[0][0] - time.monotonic(), 0) if queue else None
            for port in select.select(self._ports.values(), [], [], timeout)[0]:
                packet = os.read(port, 65536)
                ip_version, source, destination = packet[0] >> 4, packet[15], packet[19]
                if ip_version == 4 and destination in self._ports and not self.unplugged & {source, destination}:
                    delay = 0 if CLIENT_MACHINE in (source, destination) else self._delay
                    heapq.heappush(queue, (time.monotonic() + delay, destination, packet))
            while queue and queue[0][0] <= time.monotonic():
                _, destination, packet = heapq.heappop(queue)
                os.write(self._ports[destination], packet)


def serve_names(folder: Path, first_is_silent: bool) -> None:
    """Replaces the resolver's files. The C library waits 5 s for a silent server before it asks the next one."""
    servers = [("127.0.0.53", False)] if first_is_silent else []
    servers.append((address(CLIENT_MACHINE), True))
    for host, answers in servers:
        server = socket.socket(type=socket.SOCK_DGRAM)
        server.bind((host, 53))
        in_background(_serve, server, answers)
    files = {
        "resolv.conf": "".join(f"nameserver {host}\n" for host, _ in servers),
        "hosts": f"127.0.0.1 localhost {socket.gethostname()}\n",
    }
    for name, text in files.items():
        (folder / name).write_text(text)
        subprocess.run(["mount", "--bind", folder / name, f"/etc/{name}"], check=True)


def _serve(server: socket.socket, answers: bool) -> None:
    while True:
        query, peer = server.recvfrom(512)
        if answers:
            server.sendto(_response(query), peer)


def _response(query: bytes) -> bytes:
    header_size, type_a, class_in, name_of_question, no_error, no_such_name = 12, 1, 1, 0xC00C, 0x8180, 0x8183
    question = query[header_size : query.index(0, header_size) + 5]
    machine = re.search(rb"machine-(\d)\x04test\0", question)
    record = b""
    if machine and question.endswith(struct.pack(">HH", type_a, class_in)):
        ip = socket.inet_aton(address(int(machine[1])))
        record = struct.pack(">HHHIH", name_of_question, type_a, class_in, 30, len(ip)) + ip
    header = query[:2] + struct.pack(">5H", no_error if machine else no_such_name, 1, bool(record), 0, 0)
    return header + question + record
