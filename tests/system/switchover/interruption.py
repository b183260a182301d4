"""Kills `ottla mirror reverse` after a chosen step, before its next call reaches a cluster."""

import contextlib
import socket
import subprocess
import threading
from collections.abc import Callable

from support.waiting import wait_for
from switchover.clusters import ClusterPair

HTTP2_PREFACE_BYTES, FRAME_HEADER_BYTES, HEADERS_FRAME = 24, 9, 1

# How each step shows in the clusters, in order.
STEPS_BEFORE_PROMOTION: dict[str, Callable[[ClusterPair], object]] = {
    "the standby makes clients wait": lambda pair: pair.standby.turned_away() != "false",
    "new transactions wait": lambda pair: pair.primary.turned_away() == "new-transactions",
    "the source makes clients wait": lambda pair: pair.primary.turned_away() == "until-promoted",
    "the source is read-only": lambda pair: pair.primary.mirror_state().get("readOnlyTopics"),
    "the promotion has begun": lambda pair: pair.standby.link().get("state") in ("promoting", "promoted"),
}
STEPS = STEPS_BEFORE_PROMOTION | {
    "the topics are promoted": lambda pair: pair.standby.link().get("state") == "promoted",
    "the reverse link exists": lambda pair: pair.primary.link(),
    "the source is demoted": lambda pair: pair.primary.link().get("topicCount"),
    "the old link is deleted": lambda pair: not pair.standby.link(),
}


class CallGate:
    """Forwards gRPC connections to `target`. From the moment at which `is_closed` holds, it forwards no further call."""

    def __init__(self, target: str, is_closed: Callable[[], object], sockets: contextlib.ExitStack) -> None:
        self._target, self._is_closed, self._sockets = target, is_closed, sockets
        self._listener = sockets.enter_context(socket.create_server(("127.0.0.1", 0)))
        sockets.callback(self._listener.shutdown, socket.SHUT_RDWR)
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._in_background(self._accept)

    @staticmethod
    def _in_background(work: Callable[..., None], *arguments: socket.socket) -> None:
        def run() -> None:
            # The command is killed, and then the sockets are closed.
            with contextlib.suppress(OSError):
                work(*arguments)

        threading.Thread(target=run, daemon=True).start()

    def _accept(self) -> None:
        host, port = self._target.split(":")
        while True:
            command = self._sockets.enter_context(self._listener.accept()[0])
            broker = self._sockets.enter_context(socket.create_connection((host, int(port))))
            self._in_background(self._forward_calls, command, broker)
            self._in_background(self._forward_responses, broker, command)

    def _forward_calls(self, command: socket.socket, broker: socket.socket) -> None:
        broker.sendall(command.recv(HTTP2_PREFACE_BYTES, socket.MSG_WAITALL))
        while header := command.recv(FRAME_HEADER_BYTES, socket.MSG_WAITALL):
            if header[3] == HEADERS_FRAME and self._is_closed():
                return
            length = int.from_bytes(header[:3])
            broker.sendall(header + (command.recv(length, socket.MSG_WAITALL) if length else b""))
        broker.shutdown(socket.SHUT_RDWR)

    @staticmethod
    def _forward_responses(broker: socket.socket, command: socket.socket) -> None:
        while data := broker.recv(1 << 16):
            command.sendall(data)


def kill_reversal_after(pair: ClusterPair, step: str) -> None:
    def is_done() -> object:
        return STEPS[step](pair)

    with contextlib.ExitStack() as stack:
        ours, theirs = (CallGate(cluster.address, is_done, stack).address for cluster in (pair.standby, pair.primary))
        servers = ["--bootstrap-server", ours, "--peer-bootstrap-server", theirs, "--reverse-config", pair.standby.link_config()]
        with subprocess.Popen([pair.standby.binary, "mirror", "reverse", "dr", "--move-clients", *servers]) as command:
            try:
                wait_for(step, lambda: command.poll() is not None or is_done())
                assert command.poll() is None, "the command has ended by itself"
            finally:
                command.kill()
    print(f"killed after: {step}")
