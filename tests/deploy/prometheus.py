"""A Prometheus that watches the loopback cluster with the shipped rules, their times shortened."""

import json
import re
import subprocess
import urllib.parse
from pathlib import Path

from loopback_cluster import NODES, internal_port
from polling import page, until

RULES = (Path(__file__).resolve().parents[2] / "deploy/alerts.yml").read_text()
_PORT = 9090
# Nothing but times: the last three are how long ago a restart or a scrubber pass may be, and how far a consumer may be behind.
_SHORTER = {
    r"for: \w+": "for: 3s",
    r"\[(5|10)m\]": "[20s]",
    r"\[15m\]": "[1m]",
    "offset 1m": "offset 3s",
    "start_time_seconds < 600": "start_time_seconds < 10",
    r"age_seconds > 14 \* 86400": "age_seconds > 45",
    "lag_seconds > 300": "lag_seconds > 5",
}


def start(work: Path) -> None:
    """Returns when it has watched every node for longer than any `for`."""
    rules = RULES
    for pattern, shorter in _SHORTER.items():
        rules, count = re.subn(pattern, shorter, rules)
        assert count, f"the rules no longer have {pattern}"
    start_with(work, rules)


def start_with(work: Path, rules: str) -> None:
    """Like `start`, with this rule file instead of the shipped one."""
    (work / "alerts.yml").write_text(rules)
    targets = [f"127.0.0.1:{internal_port(node)}" for node in NODES]
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["alerts.yml"],
        "scrape_configs": [{"job_name": "ottla", "static_configs": [{"targets": targets}]}],
    }
    (work / "prometheus.yml").write_text(json.dumps(config))
    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", f"--web.listen-address=127.0.0.1:{_PORT}"]
    subprocess.Popen(["prometheus", "--log.level=error", *options], cwd=work)
    until("every node is scraped", lambda: len(query("sum_over_time(up[1m]) > 5")) == len(NODES))


def query(expression: str) -> list[dict[str, str]]:
    """The labels of each series of the result."""
    answer = page("127.0.0.1", _PORT, "/api/v1/query?" + urllib.parse.urlencode({"query": expression}))
    return [series["metric"] for series in json.loads(answer)["data"]["result"]] if answer else []


def firing() -> set[str]:
    return {labels["alertname"] for labels in query('ALERTS{alertstate="firing"}')}
