"""Waits for conditions, and runs work in the background."""

import threading
import time
from collections.abc import Callable


def until(what: str, holds: Callable[[], object], timeout: float = 180, pause: float = 0.05) -> None:
    """Raises TimeoutError if the condition does not hold in time."""
    deadline = time.monotonic() + timeout
    while not holds():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {timeout:.0f} s for {what}")
        time.sleep(pause)


def seconds_since(moment: float) -> float:
    return round(time.monotonic() - moment, 2)


def in_background(work: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=work, args=arguments, daemon=True).start()
