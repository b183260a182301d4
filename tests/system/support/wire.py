"""Single Kafka requests to one node, for what a client library would retry, reroute or refuse to send."""

import socket
import ssl
import struct
from typing import Any

from support.waiting import TIMEOUT


def exchange(address: str, request: bytes, timeout: float = TIMEOUT, tls: ssl.SSLContext | None = None) -> bytes | None:
    """Frames a request with its header, and returns the response with its header, or None if the node closes the connection."""
    host, port = address.split(":")
    plain = socket.create_connection((host, int(port)), timeout)
    with tls.wrap_socket(plain, server_hostname=host) if tls else plain as connection, connection.makefile("rb") as stream:
        connection.sendall(struct.pack(">i", len(request)) + request)
        size = stream.read(4)
        response = stream.read(int.from_bytes(size))
    return response if response and len(response) == int.from_bytes(size) else None


def send(address: str, request: Any, timeout: float = TIMEOUT) -> Any:
    """Sends a request of kafka-python, and returns the decoded response, or None if the node closes the connection."""
    request.with_header(correlation_id=1, client_id="system-test")
    response = exchange(address, request.encode(header=True), timeout)
    return response and request.header.get_response_class().decode(response, header=True)
