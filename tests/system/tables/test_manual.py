"""The five commands with which docs/iceberg-tables.md begins, from the page's text. Only the port is replaced."""

import json
import os
import re
import shlex
import subprocess

from support.paths import ROOT
from support.waiting import TIMEOUT, wait_for
from tables import engines


def test_five_commands_lead_from_an_empty_cluster_to_a_query(tmp_path):
    engines.install()
    commands, printed = re.search(r"```sh\n(.*?)```.*?```text\n(.*?)```", (ROOT / "docs/iceberg-tables.md").read_text(), re.DOTALL).groups()
    start, *steps, query = commands.replace("\\\n", "").splitlines()
    assert len(steps) == 3
    (tmp_path / "ottla").symlink_to(os.environ["OTTLA_BIN"])
    environment = engines.environment()
    environment["PATH"] = f"{tmp_path}:{environment['PATH']}"
    options = {"cwd": tmp_path, "env": environment, "text": True}
    # With --control, the cluster stops when its input is closed.
    command = [*shlex.split(start, comments=True), "--port=0", "--json", "--control"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, **options) as dev:
        address = environment["OTTLA_BOOTSTRAP_SERVER"] = json.loads(dev.stdout.readline())["bootstrap_servers"]

        def run(line, check=True):
            result = subprocess.run(["bash", "-c", line.replace("localhost:9092", address)], capture_output=True, timeout=TIMEOUT, check=False, **options)
            assert result.returncode == 0 or not check, f"{line}: {result.stdout}{result.stderr}"
            return result.stdout

        for step in steps:
            run(step)
        # The default target lag is a minute, and the first records must not wait for it.
        wait_for("the page's output", lambda: run(query, check=False).strip() == printed.strip(), timeout=45)

        (suggested,) = re.findall(r"^ DuckDB +(.*)", run("ottla tables describe orders"), re.MULTILINE)
        assert [row["item"] for row in json.loads(run(f"duckdb -json -c {shlex.quote(suggested)}"))] == ["tea"]
        wait_for("the summary", lambda: re.search(r"Table +value_schema_id_prefix, 1 row, up to date", run("ottla topics describe orders")))
        report = json.loads(run("ottla doctor --json", check=False))
        assert report["unchecked"] == [] and "table" not in {found["check"] for found in report["findings"] + report["notes"]}
