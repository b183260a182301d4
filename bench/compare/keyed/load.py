"""Controls bench/keyed-load, the franz-go load generator."""

import json
import subprocess
from collections.abc import Sequence
from pathlib import Path

from ..client import Failed
from ..measure import RECORD_BYTES
from ..processes import end_with_parent
from ..runs import Figures

RECORDS_PER_SECOND = 5000
PRODUCERS = 4
EXIT_TIMEOUT_SECONDS = 30


class KeyedLoad:
    """One run of the load generator. Call the methods in the order in which they are defined."""

    STAGES: tuple[str, ...] = ("acknowledged", "consumed")

    def __init__(
        self, program: Path, bootstrap: str, topic: str, partitions: int, rate: int = RECORDS_PER_SECOND, flags: Sequence[str] = ()
    ) -> None:
        command = [program, "-bootstrap", bootstrap, "-topic", topic, "-partitions", partitions]
        command += ["-rate", rate, "-producers", PRODUCERS, "-record-bytes", RECORD_BYTES, *flags]
        self.process = subprocess.Popen(
            [str(part) for part in command],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            preexec_fn=end_with_parent,  # noqa: PLW1509 (this program has one thread)
        )

    def await_ready(self) -> None:
        """Waits until every partition accepts records. The load generator has its own timeout."""
        assert self.process.stdout
        if not self.process.stdout.readline():
            errors = self.process.communicate()[1].strip()
            raise Failed(errors or f"keyed-load exited with code {self.process.returncode}")

    def start_schedule(self) -> None:
        self._send_line()

    def pids(self) -> list[int]:
        return [self.process.pid]

    def open_window(self) -> None:
        self._send_line()

    def close_window(self) -> Figures:
        """Stops the load and returns its results. Raises `Failed` if a client reported an error or made no progress."""
        try:
            output, errors = self.process.communicate(timeout=EXIT_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired as expired:
            raise Failed(f"keyed-load did not exit within {EXIT_TIMEOUT_SECONDS} s") from expired
        if self.process.returncode != 0:
            raise Failed(f"keyed-load exited with code {self.process.returncode}: {errors.strip()[-600:]}")
        results: Figures = json.loads(output)
        for stage in self.STAGES:
            if results[stage]["errors"]:
                raise Failed(f"{results[stage]['errors']} errors before records were {stage}: {results[stage]['first_error']}")
            if not results[stage]["records"]:
                raise Failed(f"no record was {stage} in the window")
        return results

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def _send_line(self) -> None:
        assert self.process.stdin
        self.process.stdin.write("\n")
        self.process.stdin.flush()
