#!/usr/bin/env python3
"""Applies each mutation in tests/sim/mutations to a copy of the sources, and reports how soon the simulator catches it.

Prints a Markdown table, and exits with 1 unless every mutation is caught. Any failing seed counts as a catch, so the
seeds must pass without a mutation. The copy and its build are kept in target/mutations.
"""

import argparse
import fcntl
import json
import os
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PATCHES = ROOT / "tests/sim/mutations"
# Each crate comes after those that it depends on.
CRATES = ["protocol", "metadata", "storage", "controller", "replication", "coordinator", "broker"]


@dataclass(frozen=True)
class Mutation:
    name: str
    patch: bytes

    def build_order(self) -> tuple[list[int], str]:
        """Groups the mutations by crate, so that the crates below are not rebuilt between them."""
        crates = re.findall(r"^\+\+\+ b/crates/([^/]+)/", self.patch.decode(), re.MULTILINE)
        return sorted({CRATES.index(crate) if crate in CRATES else len(CRATES) for crate in crates}), self.name

    def apply(self, tree: Path, *flags: str) -> bool:
        # Inside another work tree, git would skip the patch's files and still succeed.
        env = {**os.environ, "GIT_CEILING_DIRECTORIES": str(tree.parent)}
        applied = subprocess.run(["git", "apply", *flags], input=self.patch, cwd=tree, env=env, check=False)
        return applied.returncode == 0


@dataclass(frozen=True)
class Outcome:
    """The failed check and its seed, or the reason why there is none."""

    result: str
    seed: int | None = None
    seeds: int | None = None
    seconds: float | None = None

    def row(self, name: str) -> str:
        seconds = None if self.seconds is None else f"{self.seconds:.1f}"
        cells = [name, self.seed, self.seeds, seconds, self.result]
        return "| " + " | ".join("" if cell is None else str(cell) for cell in cells) + " |"


def load(name: str) -> Mutation:
    for path in (PATCHES / f"{name}.patch", Path(name)):
        if path.is_file():
            return Mutation(path.stem, path.read_bytes())
    sys.exit(f"{name} is neither a mutation in {PATCHES} nor a patch file")


def copy_sources(work: Path, tree: Path) -> None:
    """Makes `tree` equal to the files that git does not ignore. Cargo rebuilds by file time, so equal files stay."""
    listed = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=ROOT)
    sources = (ROOT / os.fsdecode(name) for name in listed.split(b"\0") if name)
    copies = {
        tree / source.relative_to(ROOT): source
        for source in sources
        if (source.is_file() or source.is_symlink()) and not source.is_relative_to(work)
    }
    for path in list(tree.rglob("*")):
        if path.is_symlink() or (path.is_file() and path not in copies):
            path.unlink()
    for copy, source in copies.items():
        if source.is_symlink() or not copy.is_file() or copy.read_bytes() != source.read_bytes():
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.unlink(missing_ok=True)
            shutil.copy(source, copy, follow_symlinks=False)


def build(tree: Path, target: Path) -> bool:
    built = subprocess.run(
        ["cargo", "build", "--locked", "-p", "sim", "--profile", "simulator"],
        cwd=tree,
        env={**os.environ, "CARGO_TARGET_DIR": str(target)},
        stderr=subprocess.PIPE,
        check=False,
    )
    if built.returncode != 0:
        print(built.stderr.decode(errors="replace"), file=sys.stderr)
    return built.returncode == 0


def simulate(tree: Path, target: Path, seconds: int) -> Outcome:
    command = [str(target / "simulator/sim"), "--seconds", str(seconds), "--stop-at-first", "--json"]
    ran = subprocess.run(command, cwd=tree, stdout=subprocess.PIPE, check=False)
    try:
        report = json.loads(ran.stdout.splitlines()[-1])
        seeds, took, failures = report["seeds"], report["seconds"], report["failures"]
    except (IndexError, KeyError, TypeError, ValueError):
        return Outcome(f"the simulator exited with {ran.returncode} and no report")
    if not failures:
        return Outcome("not caught", None, seeds, took)
    return Outcome(failures[0]["check"], failures[0]["seed"], seeds, took)


def run(mutation: Mutation, tree: Path, target: Path, seconds: int) -> Outcome:
    if not mutation.apply(tree):
        return Outcome("does not apply")
    try:
        return simulate(tree, target, seconds) if build(tree, target) else Outcome("does not build")
    finally:
        if not mutation.apply(tree, "--reverse"):
            sys.exit(f"cannot revert {mutation.name} in {tree}; run the command again to restore the copy")


def run_all(mutations: list[Mutation], seconds: int) -> bool:
    work = (ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "mutations").resolve()
    tree = work / "tree"
    tree.mkdir(parents=True, exist_ok=True)
    with (work / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit(f"another run uses {work}; wait for it, or set another CARGO_TARGET_DIR")
        copy_sources(work, tree)
        print("| Mutation | Seed | Seeds run | Seconds | Check |\n|---|--:|--:|--:|---|", flush=True)
        caught = 0
        for mutation in sorted(mutations, key=Mutation.build_order):
            outcome = run(mutation, tree, work / "target", seconds)
            print(outcome.row(mutation.name), flush=True)
            caught += outcome.seed is not None
    return caught == len(mutations)


def check_all(mutations: list[Mutation]) -> bool:
    stale = [mutation.name for mutation in mutations if not mutation.apply(ROOT, "--check")]
    for name in stale:
        print(f"{name} no longer applies; make the same change to the current code, and save its `git diff -U2`")
    print(f"mutations: {len(mutations) - len(stale)} of {len(mutations)} apply")
    return not stale


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=600, metavar="N", help="the limit for each mutation (default: 600)")
    parser.add_argument("--check", action="store_true", help="only verify that each patch applies")
    parser.add_argument("names", nargs="*", metavar="NAME|PATCHFILE", help="the mutations to run (default: all)")
    args = parser.parse_args()
    mutations = [load(name) for name in args.names or sorted(path.stem for path in PATCHES.glob("*.patch"))]
    if not mutations:
        sys.exit(f"{PATCHES} has no patch files; name one on the command line")
    return 0 if (check_all(mutations) if args.check else run_all(mutations, args.seconds)) else 1


if __name__ == "__main__":
    sys.exit(main())
