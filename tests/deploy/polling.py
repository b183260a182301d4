"""Waits for conditions, and reads the HTTP pages that they are about."""

import http.client
import time
from collections.abc import Callable
from contextlib import closing

PATIENCE = 90.0


def until(what: str, holds: Callable[[], object], patience: float = PATIENCE) -> None:
    """Raises TimeoutError if it does not hold in time."""
    deadline = time.monotonic() + patience
    while not holds():
        if time.monotonic() > deadline:
            raise TimeoutError(f"not within {patience:.0f} s: {what}")
        time.sleep(0.1)


def page(host: str, port: int, path: str, timeout: float = 5) -> str:
    """The body of an answer with status 200; empty for any other, and for none."""
    with closing(http.client.HTTPConnection(host, port, timeout=timeout)) as connection:
        try:
            connection.request("GET", path)
            answer = connection.getresponse()
            return answer.read().decode() if answer.status == http.HTTPStatus.OK else ""
        except (OSError, http.client.HTTPException):
            return ""
