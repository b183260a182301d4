"""Waits for conditions. It needs only Python's standard library."""

import contextlib
import time
from collections.abc import Callable
from typing import Any

# Seconds for one step of a test. It is generous, because the machine may be busy.
TIMEOUT = 180


def poll(condition: Callable[[], Any], timeout: float = TIMEOUT) -> Any:
    """Returns the condition's first true value, or its last value after the timeout."""
    deadline = time.monotonic() + timeout
    while not (value := condition()) and time.monotonic() < deadline:
        time.sleep(0.1)
    return value


def wait_for(description: str, condition: Callable[[], Any], timeout: float = TIMEOUT, retry: tuple[type[Exception], ...] = ()) -> Any:
    """Returns the condition's first true value. An error of a class in `retry` counts as false."""

    def attempt() -> Any:
        with contextlib.suppress(*retry):
            return condition()

    value = poll(attempt, timeout)
    assert value, f"timed out waiting for {description}"
    return value
