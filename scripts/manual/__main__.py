"""Checks the generated pages against OTTLA_BIN and the source, or rewrites them if OTTLA_WRITE_DOCS is 1."""

import difflib
import os
import sys
from pathlib import Path

from . import commands, metrics

ROOT = Path(__file__).resolve().parents[2]


def main() -> int:
    pages = {"docs/command-reference.md": commands.page(os.environ["OTTLA_BIN"]), "docs/metric-reference.md": metrics.page(ROOT)}
    status = 0
    for name, current in pages.items():
        if os.environ.get("OTTLA_WRITE_DOCS") == "1":
            (ROOT / name).write_text(current, "utf-8")
        elif (found := (ROOT / name).read_text("utf-8")) != current:
            print(f"FAIL: {name} is outdated; run OTTLA_WRITE_DOCS=1 scripts/test.sh reference")
            sys.stdout.writelines(difflib.unified_diff(found.splitlines(True), current.splitlines(True), name, "generated", n=0))
            status = 1
    return status


sys.exit(main())
