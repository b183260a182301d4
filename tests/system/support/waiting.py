"""Waits for conditions, in tests and benchmarks. It needs only Python's standard library."""

import time
from collections.abc import Callable
from typing import Any

# Seconds for one step of a test. It is generous, because the machine may be busy.
TIMEOUT = 180
# Seconds between two attempts. A benchmark that measures the wait needs fewer.
PAUSE = 0.1


def poll(condition: Callable[[], Any], timeout: float = TIMEOUT, pause: float = PAUSE) -> Any:
    """Returns the condition's first true value, or its last value after the timeout."""
    deadline = time.monotonic() + timeout
    while not (value := condition()) and time.monotonic() < deadline:
        time.sleep(pause)
    return value


def wait_for(
    description: str,
    condition: Callable[[], Any],
    timeout: float = TIMEOUT,
    retry: tuple[type[Exception], ...] = (),
    pause: float = PAUSE,
) -> Any:
    """Returns the condition's first true value, or raises TimeoutError.

    An error of a class in `retry` counts as false, and the last one becomes the timeout's cause.
    """
    failure: Exception | None = None

    def attempt() -> Any:
        nonlocal failure
        try:
            return condition()
        except retry as error:
            failure = error
            return None

    if value := poll(attempt, timeout, pause):
        return value
    raise TimeoutError(f"waited {timeout:g} s for {description}") from failure
