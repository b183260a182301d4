"""Runs workloads on Ottla alone, for as long and with the settings that are asked for."""

import argparse

from .ottla_alone import add_options, started
from .workloads import WORKLOADS


def setting(text: str) -> tuple[str, str]:
    key, value = text.split("=", 1)
    return key, value


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/workload.sh", description=__doc__)
    add_options(parser)
    parser.add_argument("workloads", nargs="+", choices=WORKLOADS)
    parser.add_argument("--set", type=setting, action="append", default=[], metavar="KEY=VALUE", help="for every node")
    options = parser.parse_args()
    with started(options.ottla, options, dict(options.set)) as turn:
        for name in options.workloads:
            with turn.topic_for(name):
                figures = turn.measure(name)
            unit = "commits" if "commits" in figures else "records"
            told = [f"{figures['cost']:.2f} {WORKLOADS[name].kind.value}", f"{figures[unit + '_per_second']:.0f} {unit}/s"]
            latencies = figures.get("acknowledgement_ms") or figures.get("commit_ms") or {}
            told += [f"{rank} {latencies[rank]:.1f} ms" for rank in ("p50", "p99", "p999", "max") if rank in latencies]
            print(f"{name}: {', '.join(told)}", flush=True)


if __name__ == "__main__":
    main()
