"""Evaluates the shipped alert rules with Prometheus, while a scenario runs.

A scenario is shorter than most rules' `for`. A second copy of each rule therefore has short ranges, and shows whether the
condition is lasting: such an alert would fire if the load or the operation went on.
"""

import json
import re
import subprocess
import time
import urllib.parse
import urllib.request
from dataclasses import dataclass
from pathlib import Path

from support.waiting import wait_for

from ..cluster import Cluster

_RULES = Path(__file__).parents[3] / "deploy/alerts.yml"
_ADDRESS = "127.0.0.1:9090"
_INTERVAL_SECONDS = 2
_SHORT = "Short"
# The share of a period's evaluations in which a lasting condition holds.
_LASTING = 0.75


def http_get(address: str, path: str) -> str | None:
    """None unless the status is 200."""
    try:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://{address}{path}", timeout=10) as response:
            return str(response.read().decode())
    except OSError:
        return None


@dataclass(frozen=True)
class Alerts:
    fired: list[str]
    pending: list[str]
    would_fire: list[str]
    # The critical alerts that have fired or would fire.
    pages: list[str]


class Prometheus:
    def __init__(self, cluster: Cluster) -> None:
        folder, interval = cluster.root, f"{_INTERVAL_SECONDS}s"
        # Rules excuse a recent restart, and the cluster's first start is not one.
        start_time = "ottla_process_start_time_seconds"
        rules = _RULES.read_text().replace(start_time, f"({start_time} > {time.time()})")
        short = re.sub(r"\[\d+m\]", f"[{5 * _INTERVAL_SECONDS}s]", rules).replace("- alert: ", f"- alert: {_SHORT}")
        (folder / "shipped.yml").write_text(rules)
        (folder / "short.yml").write_text(short)
        targets = [cluster.http_address(node) for node in cluster.nodes]
        config = {
            "global": {"scrape_interval": interval, "evaluation_interval": interval},
            "rule_files": ["shipped.yml", "short.yml"],
            "scrape_configs": [{"job_name": "ottla", "static_configs": [{"targets": targets}]}],
        }
        (folder / "prometheus.yml").write_text(json.dumps(config))
        with (folder / "prometheus.log").open("w") as log:
            options = ["--config.file=prometheus.yml", f"--web.listen-address={_ADDRESS}", "--storage.tsdb.path=tsdb"]
            self._process = subprocess.Popen(["prometheus", *options], cwd=folder, stdout=log, stderr=log)

    def wait_until_scraping(self) -> None:
        def has_scraped() -> bool:
            if self._process.poll() is not None:
                raise ChildProcessError(f"Prometheus ended with {self._process.returncode}")
            return bool(http_get(_ADDRESS, "/-/ready") and self._query("ottla_controller_active_count == 1", "job"))

        wait_for("Prometheus to scrape the nodes", has_scraped, timeout=60, pause=0.5)

    def alerts(self, began: float, ended: float) -> Alerts:
        """The alerts since `began`. A lasting condition holds from then until `ended`. Both are monotonic times."""
        now = time.monotonic()
        since, period = f"[{now - began + 1:.0f}s]", f"[{ended - began + 1:.0f}s] offset {now - ended + 1:.0f}s"
        shipped, short = f'alertname!~"{_SHORT}.*"', f'alertname=~"{_SHORT}.*"'
        fired = self._names(f'count_over_time(ALERTS{{{shipped},alertstate="firing"}}{since})')
        pending = self._names(f"count_over_time(ALERTS{{{shipped}}}{since})") - fired
        # One evaluation says nothing about a very short operation.
        evaluations = max(_LASTING * (ended - began) / _INTERVAL_SECONDS, 3)
        lasting = self._names(f"sum without (alertstate) (count_over_time(ALERTS{{{short}}}{period})) >= {evaluations}")
        critical = self._names(f'count_over_time(ALERTS{{severity="critical"}}{since})')
        return Alerts(sorted(fired), sorted(pending), sorted(lasting - fired), sorted((fired | lasting) & critical))

    def produce_errors(self) -> dict[str, float]:
        """The errors that brokers have returned, including those that clients have retried."""
        errors = 'sum by (error) (max_over_time(ottla_request_errors_total{request="Produce"}[1d])) > 0'
        return self._query(errors, "error")

    def close(self) -> None:
        self._process.kill()
        self._process.wait()

    def _names(self, expression: str) -> set[str]:
        return {name.removeprefix(_SHORT) for name in self._query(expression, "alertname")}

    def _query(self, expression: str, label: str) -> dict[str, float]:
        if not (answer := http_get(_ADDRESS, "/api/v1/query?" + urllib.parse.urlencode({"query": expression}))):
            raise ChildProcessError(f"Prometheus did not evaluate {expression}")
        return {each["metric"][label]: float(each["value"][1]) for each in json.loads(answer)["data"]["result"]}
