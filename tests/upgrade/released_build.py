"""Takes a release's tests from the git history, and compiles them without its server."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# The suite `upgrade` builds the releases' binaries here, so their libraries are already compiled.
RELEASES = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "releases"
# In crates/ottla/tests.
RUST_TESTS = [
    "command_line", "doctor", "grpc_and_http", "mirror_links", "operator_mistakes", "reassignments", "refused_starts", "share_groups",
    "users_and_rights",
]  # fmt: skip
LIBRARIES = [
    "axum", "base64", "bytes", "harness", "kafka-protocol", "prost", "protocol", "regex", "serde_json", "tempfile", "tokio", "tokio-stream",
    "tonic", "tonic-health", "tonic-prost", "tonic-reflection", "tower", "transport", "uuid",
]  # fmt: skip


def prepare(commit: str) -> Path:
    """Returns the release's source tree. Its folder `bin` has the RUST_TESTS, which run `bin/ottla`."""
    tree = RELEASES / f"tests-{commit}"
    if not (tree / "crates/released-tests/Cargo.toml").exists():
        tree.mkdir(parents=True, exist_ok=True)
        archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
        # Without new modification times, cargo could take another release's crates for these.
        subprocess.run(["tar", "-x", "--touch", "-C", tree], input=archive, check=True)
    if not all((tree / "bin" / name).exists() for name in RUST_TESTS):
        add_package(tree)
        build(tree)
    return tree


def add_package(tree: Path) -> None:
    """Gives the tests a package of their own. In the package `ottla`, cargo would build the server for them."""
    manifest, tests = tree / "crates/ottla/Cargo.toml", tree / "crates/ottla/tests"
    # The dev-dependencies would add features to the libraries, and so compile them again.
    manifest.write_text(re.sub(r"(?ms)^\[dev-dependencies\].*?(?=^\[|\Z)", "", manifest.read_text()))
    # It tests the private protocol between a broker and its schema workers, which always are the same binary.
    (tests / "grpc_and_http/schema_limits.rs").write_text("")
    lines = ["[package]", 'name = "released-tests"', "edition.workspace = true", "[dependencies]"]
    lines += [f"{library}.workspace = true" for library in LIBRARIES]
    for name in RUST_TESTS:
        # Since 0.5.0, these are modules of one binary. As a crate's root, NAME.rs would not look for its modules in NAME/.
        if (tests / "main.rs").exists() and (tests / f"{name}.rs").exists() and (tests / name).is_dir():
            (tests / f"{name}.rs").rename(tests / name / "mod.rs")
        (source,) = (path for path in (f"{name}.rs", f"{name}/main.rs", f"{name}/mod.rs") if (tests / path).exists())
        lines += ["[[test]]", f'name = "released_{name}"', f'path = "../ottla/tests/{source}"']
    (tree / "crates/released-tests").mkdir(exist_ok=True)
    (tree / "crates/released-tests/Cargo.toml").write_text("\n".join(lines))


def build(tree: Path) -> None:
    command = ["cargo", "build", "--manifest-path", tree / "Cargo.toml", "--target-dir", (RELEASES / "target").resolve()]
    # Selecting `ottla` too gives the libraries the features of its build. None of its targets is compiled.
    command += ["-p", "ottla", "-p", "released-tests", "--test", "released_*", "--message-format", "json-render-diagnostics"]
    environment = os.environ | {"CARGO_BIN_EXE_ottla": str(tree / "bin/ottla"), "CARGO_INCREMENTAL": "0"}
    (tree / "bin").mkdir(exist_ok=True)
    for message in map(json.loads, subprocess.check_output(command, cwd=ROOT, env=environment).splitlines()):
        if message.get("executable"):
            shutil.move(message["executable"], tree / "bin" / message["target"]["name"].removeprefix("released_"))
