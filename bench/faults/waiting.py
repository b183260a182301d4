"""Measures how long a wait took, and runs work in the background."""

import threading
import time
from collections.abc import Callable


def seconds_since(moment: float) -> float:
    return round(time.monotonic() - moment, 2)


def in_background(work: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=work, args=arguments, daemon=True).start()
