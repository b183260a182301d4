"""Runs Kafka's integration tests, and compares the results with expected-failures.txt. run.sh prepares the class path."""

import argparse
import json
import queue
import re
import shutil
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from pathlib import Path

from worker import Worker

HERE = Path(__file__).parent
REASONS = ("jvm", "plugin", "wording", "deliberate", "open", "skipped")
# The first pattern that matches a class decides its area.
AREAS = {
    "TLS, SASL and tokens": r"Ssl|Sasl|Gssapi|OAuth|DelegationToken|MultipleListeners|Scram",
    "Authorization": r"Authoriz|Acl",
    "Quotas": r"Quota",
    "Share groups": r"Share",
    "Streams groups": r"[Ss]treams|ResetIntegration",
    "Producers and transactions": r"Produce|Transaction|Txn",
    "Tiered storage": r"tiered|[Rr]emote",
    "Consumers and groups": r"Consumer|Group|Offset|Fetch|Heartbeat",
    "Administration and tools": r"",
}


@dataclass
class Expectation:
    reason: str
    # A regular expression for the failure, so that a case cannot start to fail at an earlier check unnoticed.
    message: str


@dataclass
class Result:
    # class#method[n], where n counts the method's cases from 1.
    case: str
    failure: str | None
    expectation: Expectation | None
    attempts: int
    seconds: int

    def is_expected(self) -> bool:
        if self.failure and self.expectation:
            return bool(re.search(self.expectation.message, " ".join(self.failure.split())))
        return not self.failure and not self.expectation


def read_lines(path: Path) -> list[str]:
    return [line.strip() for line in path.read_text().splitlines() if line.strip() and not line.startswith("#")]


def names_of(case: str) -> list[str]:
    """The names by which a list can refer to a case: its own, its method's and its class's."""
    return [case, re.split(r"[\[(]", case)[0], case.split("#")[0]]


def read_expected_failures() -> dict[str, Expectation]:
    expectations = {}
    reason = message = ""
    for line in read_lines(HERE / "expected-failures.txt"):
        word, _, text = line.partition(" ")
        if word.removesuffix(":") in REASONS:
            reason, message = word.removesuffix(":"), ""
        elif word == "message:":
            message = text
        elif word.endswith(":") or not reason:
            sys.exit(f"expected-failures.txt: cannot read {line!r}; begin each group with one of {', '.join(REASONS)} and a colon")
        elif word in expectations or not (text or message):
            sys.exit(f"expected-failures.txt: list {word} once, followed by a part of its failure message")
        else:
            expectations[word] = Expectation(reason, re.escape(text.strip()) or message)
    return expectations


def run_method(worker: Worker, method: str, expectations: dict[str, Expectation], folder: Path, attempts: int) -> list[Result]:
    """Kafka's tests have fixed timeouts, so a method with an unexpected result is repeated."""
    name = method.split("(")[0]
    logs = folder / "logs" / name
    for attempt in range(1, attempts + 1):
        start = time.monotonic()
        results = []
        for number, failure in enumerate(worker.run(method, logs), 1):
            case = f"{name}[{number}]"
            expectation = next((expectations[key] for key in names_of(case) if key in expectations), None)
            results.append(Result(case, failure, expectation, attempt, round(time.monotonic() - start)))
        if any(b"panicked at" in log.read_bytes() for log in logs.glob("*.log")):
            print(f"{name}: a node panicked", flush=True)
            return [Result(name, "A node panicked", None, attempt, round(time.monotonic() - start))]
        unexpected = [result for result in results if not result.is_expected()]
        for result in unexpected:
            outcome = result.failure or "passed, but is listed in expected-failures.txt"
            print(f"{result.case}, attempt {attempt} of {attempts}: {outcome[:400]}", flush=True)
        if not unexpected or any("exited by itself" in (result.failure or "") for result in unexpected):
            break
    if not any(result.failure for result in results):
        shutil.rmtree(logs)
    return results


def print_counts(results: list[Result]) -> None:
    columns = ["cases", "passed", *REASONS, "unexpected"]
    counts: Counter[tuple[str, str]] = Counter()
    for result in results:
        area = next(area for area, pattern in AREAS.items() if re.search(pattern, result.case.split("#")[0]))
        outcome = "unexpected" if not result.is_expected() else result.expectation.reason if result.expectation else "passed"
        counts.update((row, column) for row in (area, "All") for column in ("cases", outcome))
    print(f"{'':28}" + "".join(f"{column:>11}" for column in columns))
    for row in [*AREAS, "All"]:
        if counts[row, "cases"]:
            print(f"{row:28}" + "".join(f"{counts[row, column]:>11}" for column in columns))
    print(f"{sum(result.attempts > 1 for result in results)} cases were repeated")


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/conformance/run.sh", description="Run Apache Kafka's integration tests against Ottla.")
    parser.add_argument("--folder", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--full", action="store_true", help="run every test, and not only those in quick.txt")
    parser.add_argument("--jobs", type=int, default=4, help="how many tests run at a time (default: 4)")
    parser.add_argument("--attempts", type=int, default=3, choices=(1, 2, 3), help="runs of a test with an unexpected result (default: 3)")
    parser.add_argument("patterns", nargs="*", metavar="REGEX", help="run the tests whose class#method matches")
    options = parser.parse_args()

    methods = read_lines(options.folder / "tests.txt")
    expectations, quick = read_expected_failures(), set(read_lines(HERE / "quick.txt"))
    known = {name for method in methods for name in names_of(method)}
    if unknown := sorted(name for name in [*expectations, *quick] if name.split("[")[0] not in known):
        sys.exit(f"These tests do not exist; remove them from the lists: {', '.join(unknown)}")
    if options.patterns:
        methods = list(filter(re.compile("|".join(options.patterns)).search, methods))
    elif not options.full:
        methods = [method for method in methods if quick.intersection(names_of(method))]
    else:
        # The tests of a class that is listed whole all fail in its set-up or utilities, so one of them shows that this still holds.
        samples = {method.split("#")[0]: method for method in methods}
        selected = [method for method in methods if method.split("#")[0] not in expectations or method in samples.values()]
        print(f"Leaving out {len(methods) - len(selected)} methods of classes that are expected to fail as a whole")
        methods = selected
    if not methods:
        sys.exit(f"No test matches; {options.folder / 'tests.txt'} lists them")

    idle: queue.Queue[Worker] = queue.Queue()
    for _ in range(options.jobs):
        idle.put(Worker(options.folder / "libs"))
    with (options.folder / "results.jsonl").open("w", buffering=1) as journal, ThreadPoolExecutor(options.jobs) as pool:
        def run(method: str) -> list[Result]:
            worker = idle.get()
            try:
                results = run_method(worker, method, expectations, options.folder, options.attempts)
            finally:
                idle.put(worker)
            for result in results:
                journal.write(json.dumps(asdict(result)) + "\n")
            return results

        results = [result for cases in pool.map(run, methods) for result in cases]
    while not idle.empty():
        idle.get().close()
    print_counts(results)
    print(f"The logs of failed cases are in {options.folder / 'logs'}")
    return 0 if all(result.is_expected() for result in results) else 1


if __name__ == "__main__":
    sys.exit(main())
