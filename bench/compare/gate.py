"""Measures two builds in turns or concurrently, and fails where the newer one costs more."""

import argparse
import sys
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from statistics import median

from .client import Failed
from .ottla_alone import add_options, say, started
from .report import spread
from .workloads import WORKLOADS

MAIN_ROWS = (
    "produce", "produce-page-cache", "one-record", "consume", "consume-12-partitions", "100-partitions", "transactions", "offset-commits",
)  # fmt: skip
TOLERANCE = 0.05
PORTS_PER_BUILD = 40


def measure(options: argparse.Namespace) -> dict[tuple[str, str], list[float]]:
    """The cost in each round, by workload and build. A failed measurement is left out."""
    costs = defaultdict(list)
    builds = [("before", options.before), ("after", options.ottla)]
    for _ in range(options.rounds):
        for build, program in builds:
            with started(program, options) as turn:
                for name in options.rows:
                    try:
                        with turn.topic_for(name):
                            costs[name, build].append(turn.measure(name)["cost"])
                        say(f"{build}, {name}: {costs[name, build][-1]:.3f}")
                    except (Failed, ZeroDivisionError) as failure:
                        say(f"{build}, {name} FAILED: {failure}")
        # Neither always finds what the other has left of memory and disk.
        builds.reverse()
    return costs


def measure_concurrently(options: argparse.Namespace) -> dict[tuple[str, str], list[float]]:
    """Like `measure`, but both builds run each workload at the same time, so that a change in the host's speed affects both."""
    costs = defaultdict(list)
    builds = [("before", options.before), ("after", options.ottla)]
    for _ in range(options.rounds):
        with ThreadPoolExecutor(len(builds)) as pool, ExitStack() as clusters:
            turns = {}
            for number, (build, program) in enumerate(builds):
                own_options = argparse.Namespace(**vars(options) | {"base_port": options.base_port + number * PORTS_PER_BUILD})
                turns[build] = clusters.enter_context(started(program, own_options))
            for name in options.rows:
                try:
                    with ExitStack() as topics:
                        for turn in turns.values():
                            topics.enter_context(turn.topic_for(name))
                        running = {build: pool.submit(turn.measure, name) for build, turn in turns.items()}
                        wait(running.values())
                        pair = {build: future.result()["cost"] for build, future in running.items()}
                except (Failed, ZeroDivisionError) as failure:
                    say(f"{name} FAILED: {failure}")
                    continue
                for build, cost in pair.items():
                    costs[name, build].append(cost)
                    say(f"{build}, {name}: {cost:.3f}")
        builds.reverse()
    return costs


def main() -> int:
    parser = argparse.ArgumentParser(prog="bench/gate.sh", description=__doc__)
    add_options(parser)
    parser.add_argument("--before", required=True)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--rows", nargs="+", choices=WORKLOADS, default=MAIN_ROWS)
    parser.add_argument("--concurrent", action="store_true", help="run both builds at the same time, for a host whose speed varies")
    options = parser.parse_args()
    costs = measure_concurrently(options) if options.concurrent else measure(options)
    print("| Workload | Brokers | Before | After | Change |\n|---|---|---|---|---|")
    dearer, incomplete = [], []
    for name in options.rows:
        before, after = costs[name, "before"], costs[name, "after"]
        if min(len(before), len(after)) < options.rounds:
            incomplete.append(name)
        if not before or not after:
            continue
        change = median(after) / median(before) - 1
        print(f"| {name} | {WORKLOADS[name].kind.value} | {spread(before)} | {spread(after)} | {change:+.0%} |")
        if change > TOLERANCE:
            dearer.append(name)
    if incomplete:
        print(f"gate: not measured in every round: {', '.join(incomplete)}")
    if dearer:
        print(f"gate: more than {TOLERANCE:.0%} dearer: {', '.join(dearer)}")
    if incomplete or dearer:
        return 1
    print("gate: passed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
