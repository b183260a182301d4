"""Runs a release's own command-line and HTTP tests against OTTLA_BIN, and compares the failures with corrected.toml."""

import argparse
import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

from released_build import RELEASES, RUST_TESTS, prepare

# In tests/system, which 0.3.0 lacks.
PYTHON_TESTS = [
    "deployments/test_client_commands.py", "deployments/test_front_ends.py", "deployments/test_tools.py", "queues/test_lag_causes.py",
    "queues/test_failed_records.py", "rest/test_access.py", "rest/test_consumers.py", "rest/test_produce.py",
    "schemas/test_serializers.py", "storage/test_commands.py",
]  # fmt: skip
PYTHON_TESTS_OF_0_3 = [
    "tests/deployments/test_client_commands.py",
    "tests/deployments/front_ends.py",
    "tests/deployments/test_tools.py",
    "tests/damage/test_commands.py",
]
# Longer than the harness's own timeout, whose message says more.
RUST_TEST_SECONDS = 200
PYTHON_FILE_SECONDS = 1800

# A test's name, and its output if it has failed.
Result = tuple[str, str | None]


def run(command: list[str | Path], folder: Path, seconds: int) -> str | None:
    """Returns the output of a command that fails. Its nodes and temporary files are removed, also after a timeout."""
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as work, tempfile.TemporaryFile("w+", errors="replace") as log:
        environment = os.environ | {"TMPDIR": work}
        process = subprocess.Popen(command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, process_group=0)
        try:
            if process.wait(seconds) == 0:
                return None
            ending = ""
        except subprocess.TimeoutExpired:
            children = subprocess.run(["pgrep", "--list-full", "--pgroup", str(process.pid)], capture_output=True, text=True, check=False)
            ending = f"\nstill running after {seconds} seconds:\n{children.stdout}"
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        log.seek(0)
        return log.read() + ending


def is_selected(name: str, prefixes: list[str]) -> bool:
    return not prefixes or name.startswith(tuple(prefixes))


def rust_results(tree: Path, prefixes: list[str]) -> Iterator[Result]:
    for module in RUST_TESTS:
        program = tree / "bin" / module
        for line in subprocess.check_output([program, "--list", "--format", "terse"], text=True).splitlines():
            test = line.removesuffix(": test")
            if is_selected(name := f"{module}::{test}", prefixes):
                yield name, run([program, "--exact", test, "--include-ignored", "--nocapture"], tree / "crates/ottla", RUST_TEST_SECONDS)


def python_results(tree: Path, prefixes: list[str]) -> Iterator[Result]:
    folder, paths, options = tree / "tests/system", PYTHON_TESTS, []
    if not folder.exists():
        folder, paths, options = tree, PYTHON_TESTS_OF_0_3, ["--rootdir", ".", "-o", "pythonpath=tests/damage tests/clients"]
    for path in (path for path in paths if is_selected(path, prefixes)):
        with tempfile.NamedTemporaryFile() as report:
            output = run(
                [sys.executable, "-m", "pytest", "--tb=short", f"--junitxml={report.name}", *options, path], folder, PYTHON_FILE_SECONDS
            )
            cases = ElementTree.fromstring(report.read() or "<none/>").iter("testcase")
        is_explained = False
        for case in cases:
            problems = [problem.text or problem.tag for problem in case if problem.tag in ("failure", "error", "skipped")]
            is_explained |= bool(problems)
            yield f"{path}::{case.get('name')}", "\n".join(problems) or None
        if output is not None and not is_explained:
            yield path, output


def verdict(output: str | None, correction: dict[str, str] | None) -> tuple[str, str]:
    """Returns `passed`, `corrected` or `FAILED`, and the explanation."""
    if output is None:
        return ("FAILED", "The test passes: remove it from corrected.toml.") if correction else ("passed", "")
    if correction and correction["output"] in output:
        return "corrected", correction["reason"]
    return "FAILED", output


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--commit", required=True, help="the release")
    parser.add_argument("--build-only", action="store_true", help="only compile the tests")
    parser.add_argument("tests", nargs="*", help="the beginnings of Rust tests' names, or of Python tests' paths")
    arguments = parser.parse_args()
    tree = prepare(arguments.commit)
    if arguments.build_only:
        return 0
    # Lets `run` end its nodes.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    binary = os.path.realpath(os.environ["OTTLA_BIN"], strict=True)
    (tree / "bin/ottla").unlink(missing_ok=True)
    (tree / "bin/ottla").symlink_to(binary)
    os.environ.update({"OTTLA_BIN": binary, "CARGO_BIN_EXE_ottla": binary, "CARGO_TARGET_DIR": str(RELEASES.parent), "no_proxy": "*"})

    listed = tomllib.loads(Path(__file__).with_name("corrected.toml").read_text()).get(arguments.commit[:8], [])
    corrections = {entry["test"]: entry for entry in listed if is_selected(entry["test"], arguments.tests)}
    counts = {"passed": 0, "corrected": 0, "FAILED": 0}
    for results in (rust_results, python_results):
        for name, output in results(tree, arguments.tests):
            word, explanation = verdict(output, corrections.pop(name, None))
            counts[word] += 1
            print(f"{word} {name}\n{explanation}".rstrip(), flush=True)
    for name in corrections:
        counts["FAILED"] += 1
        print(f"FAILED {name}\nThe test did not run: remove it from corrected.toml.")
    print(f"the tests of {arguments.commit}: " + ", ".join(f"{count} {word.lower()}" for word, count in counts.items()))
    return int(counts["FAILED"] > 0 or not any(counts.values()))


if __name__ == "__main__":
    sys.exit(main())
