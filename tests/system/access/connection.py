"""One Kafka connection with a token. A client library would hide a reconnection, and choose when to re-authenticate."""

import base64
import hashlib
import hmac
import io
import socket
import struct
import uuid
from typing import Any, Self

from kafka.protocol.sasl import SaslAuthenticateRequest, SaslHandshakeRequest

from support.waiting import TIMEOUT

CREATE_DELEGATION_TOKEN = 38


class TokenConnection:
    def __init__(self, address: str, token: str | None = None) -> None:
        host, port = address.split(":")
        self._socket = socket.create_connection((host, int(port)), TIMEOUT)
        self._responses = self._socket.makefile("rb")
        if token:
            self.log_in(token)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._responses.close()
        self._socket.close()

    def reset_on_close(self) -> None:
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    def log_in(self, token: str) -> None:
        message = f"n,,\x01auth=Bearer {token}\x01\x01".encode()
        assert self.send(SaslHandshakeRequest(version=1, mechanism="OAUTHBEARER")).error_code == 0
        response = self.send(SaslAuthenticateRequest(version=1, auth_bytes=message))
        assert response.session_lifetime_ms > 0, response

    def log_in_delegated(self, token_id: str, password: str) -> None:
        """SCRAM with a delegation token, which the Python clients lack."""
        assert self.send(SaslHandshakeRequest(version=1, mechanism="SCRAM-SHA-256")).error_code == 0
        first = f"n={token_id},r={uuid.uuid4().hex},tokenauth=true"
        challenge = bytes(self.send(SaslAuthenticateRequest(version=1, auth_bytes=f"n,,{first}".encode())).auth_bytes).decode()
        nonce, salt, iterations = (field[2:] for field in challenge.split(","))
        salted = hashlib.pbkdf2_hmac("sha256", password.encode(), base64.b64decode(salt), int(iterations))
        key, last = hmac.digest(salted, b"Client Key", "sha256"), f"c=biws,r={nonce}"
        signature = hmac.digest(hashlib.sha256(key).digest(), f"{first},{challenge},{last}".encode(), "sha256")
        proof = base64.b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True))).decode()
        assert self.send(SaslAuthenticateRequest(version=1, auth_bytes=f"{last},p={proof}".encode())).error_code == 0

    def create_delegation_token(self) -> tuple[str, str]:
        """The id and password of a new token. kafka-python lacks this request, and `ottla tokens` takes no token file."""
        header = struct.pack(">hhih", CREATE_DELEGATION_TOKEN, 1, 1, 0)
        no_renewers, default_lifetime = 0, -1
        response = io.BytesIO(self._exchange(header + struct.pack(">iq", no_renewers, default_lifetime)))

        def field(length_bytes: int) -> bytes:
            return response.read(int.from_bytes(response.read(length_bytes)))

        _correlation_id, error_code = struct.unpack(">ih", response.read(6))
        assert error_code == 0
        _owner_type, _owner, _timestamps, token_id, password = field(2), field(2), response.read(24), field(2), field(4)
        return token_id.decode(), base64.b64encode(password).decode()

    def send(self, request: Any) -> Any:
        """Sends a request of kafka-python, and returns the decoded response."""
        request.with_header(correlation_id=1, client_id="system-test")
        return request.header.get_response_class().decode(self._exchange(request.encode(header=True)), header=True)

    def _exchange(self, encoded: bytes) -> bytes:
        self._socket.sendall(len(encoded).to_bytes(4) + encoded)
        response = self._responses.read(int.from_bytes(self._responses.read(4)))
        assert response, "the node closed the connection"
        return response
