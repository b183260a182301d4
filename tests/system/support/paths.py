"""Places in the repository."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
# One archive of log directories and a bucket for each released version.
RELEASED_DATA = ROOT / "tests/upgrade/data"
