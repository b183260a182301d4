"""Causes each fault of faults.py on a cluster of its own that a Prometheus watches, and reports which alerts fired."""

import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import namespaces
import prometheus
from faults import FAULTS
from loopback_cluster import Cluster
from polling import until

# Most of a fault's time is spent waiting.
_AT_A_TIME = 4


def cause(name: str, work: Path) -> int:
    """Succeeds if the fault's alerts are silent before it and fire after it."""
    fault, expected = FAULTS[name]
    if "DiskFillsUp" in expected:
        # The alert would fire before the fault on a machine whose own disk is nearly full.
        subprocess.run(["mount", "-t", "tmpfs", "empty", work], check=True)
    cluster = Cluster(work)
    prometheus.start(work)
    before = prometheus.firing()
    began, fired = time.monotonic(), set[str]()

    def all_fired() -> bool:
        fired.update(prometheus.firing() - before)
        return expected <= fired

    fault(cluster)
    with suppress(TimeoutError):
        until("the alerts fire", all_fired)
    parts = {"fired": fired & expected, "MISSING": expected - fired, "also": fired - expected, "before it": before}
    report = "; ".join(f"{title}: {', '.join(sorted(alerts))}" for title, alerts in parts.items() if alerts)
    print(f"{name} ({time.monotonic() - began:.0f} s) {report}")
    return 0 if expected <= fired else 1


def main(names: list[str]) -> int:
    if work := namespaces.enter():
        return cause(names[0], work)
    if unknown := set(names) - set(FAULTS):
        sys.exit(f"alerts: there is no fault {', '.join(unknown)}; there are {', '.join(FAULTS)}")
    shipped = set(re.findall(r"- alert: (\w+)", prometheus.RULES))
    if without := shipped.difference(*(alerts for _, alerts in FAULTS.values())):
        sys.exit(f"alerts: faults.py has no fault for {', '.join(without)}")
    names = names or list(FAULTS)
    with ThreadPoolExecutor(_AT_A_TIME) as pool:
        codes = list(pool.map(lambda name: namespaces.run_isolated(__file__, [name]), names))
    shown = {alert for name, code in zip(names, codes, strict=True) if code == 0 for alert in FAULTS[name][1]}
    print(f"alerts: {codes.count(0)} of {len(names)} faults passed; they fired {len(shown)} of {len(shipped)} alerts")
    return 1 if any(codes) else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
