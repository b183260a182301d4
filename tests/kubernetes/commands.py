"""Runs programs, and waits for conditions."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

from support.waiting import wait_for

ROOT = Path(__file__).resolve().parents[2]
Json = dict[str, Any]


class CommandError(Exception):
    """A program failed. The message has its output."""


def run(*words: object, stdin: str = "", cwd: Path | None = None) -> str:
    command = [str(word) for word in words]
    done = subprocess.run(command, input=stdin, cwd=cwd, capture_output=True, text=True, timeout=1800, check=False)
    if done.returncode:
        raise CommandError(f"{' '.join(command)}\n{done.stdout}{done.stderr}")
    return done.stdout


def until(what: str, holds: Callable[[], object], timeout: float = 240) -> None:
    """A command or a connection that fails counts as "not yet"."""
    wait_for(f"this: {what}", holds, timeout, retry=(CommandError, OSError), pause=1)


def resource(version: str, kind: str, name: str, **fields: object) -> Json:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def apply(*resources: Json) -> None:
    run("kubectl", "apply", "--server-side", "--force-conflicts", "-f-", stdin="\n".join(map(json.dumps, resources)))


def get(*words: str) -> Json:
    return json.loads(run("kubectl", "get", "--output=json", *words))


def self_signed(stem: Path, subject: str, names: list[str]) -> tuple[Path, Path]:
    """Writes a certificate with these alternative names, and its key."""
    certificate, key = stem.with_suffix(".crt"), stem.with_suffix(".key")
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", "-days", 90, "-subj", subject]
    run(*request, "-addext", f"subjectAltName={','.join(names)}", "-out", certificate, "-keyout", key)
    return certificate, key
