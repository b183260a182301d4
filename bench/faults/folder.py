"""The temporary folder of a run."""

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def run_folder(keep_logs_in: Path | None) -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="ottla-faults-") as folder:
        try:
            yield Path(folder)
        finally:
            if keep_logs_in:
                keep_logs_in.mkdir(parents=True, exist_ok=True)
                for log in Path(folder).glob("*.log"):
                    shutil.copy(log, keep_logs_in)
