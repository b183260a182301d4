"""Crosses every kind of file of a broker and a controller with each kind of damage, role, process state and restart order.

A round is one cluster in which one node is damaged. A round for the files of replicas has a topic for each case. A round for
any other file damages only that file. Exits with 1 unless every case ends as intact, or as reported without a loss.
"""

import argparse
import collections
import contextlib
import itertools
import random
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from storage.file_kinds import (
    BROKER_FILES,
    CONTROLLER_FILES,
    REPLICA_FILES,
    apply_damage,
    damage_kinds,
    files_by_kind,
)
from storage.workload import LOG_START, Workload, is_compacted, latest_values
from support.cluster import Cluster
from support.segments import decode, stored_batches
from support.waiting import poll, wait_for

BROKER = 1
ASSIGNMENTS = {"leader": [1, 2, 3], "follower": [2, 1, 3]}
# The node's state when it is damaged, and when it restarts. With `first` and `last`, its peers stop too.
SCENARIOS = [("running", "never"), ("running", "alone"), *itertools.product(("stopped", "killed"), ("alone", "first", "last"))]
POSITIONS = {"first": 0, "middle": -2, "last": -1}
PASSING = ("intact", "reported", "not applicable")
SETTINGS = {"log.cleaner.backoff.ms": 200, "ottla.controlled.shutdown.timeout.ms": 3000, "auto.leader.rebalance.enable": "false"}


class Case(NamedTuple):
    file: str
    position: str
    damage: str
    role: str
    policy: str


class Round(NamedTuple):
    scope: str
    state: str
    restart: str
    cases: list[Case]

    def name(self, case):
        return " ".join((self.scope, self.state, self.restart, *case))


def all_rounds():
    for scenario in SCENARIOS:
        cases = []
        for file in sorted(REPLICA_FILES):
            positions = POSITIONS if file.startswith("*.") and file != "*.journal-token" else ["last"]
            cases += [Case(file, *rest) for rest in itertools.product(positions, damage_kinds(file), ASSIGNMENTS, ("plain", "compacted"))]
        for role in ASSIGNMENTS:
            yield Round("replica", *scenario, [case for case in cases if case.role == role])
        for scope, files, roles in (("broker", BROKER_FILES, ["both"]), ("controller", CONTROLLER_FILES, ASSIGNMENTS)):
            for file in sorted(files):
                for damage, role in itertools.product(damage_kinds(file), roles):
                    yield Round(scope, *scenario, [Case(file, "any", damage, role, "both")])


class RoundRunner:
    def __init__(self, plan, cluster, options):
        self.plan, self.cluster, self.options = plan, cluster, options
        assignments = {f"{policy}-{role}": replicas for policy in ("plain", "compacted") for role, replicas in ASSIGNMENTS.items()}
        self.topics = {case: list(assignments) for case in plan.cases}
        if plan.scope == "replica":
            self.topics = {case: [f"{case.policy}-{index}"] for index, case in enumerate(plan.cases)}
            assignments |= {topic: ASSIGNMENTS[case.role] for case, (topic,) in self.topics.items()}
        self.workload = Workload(cluster, assignments)
        self.backup = cluster.root / "backup"
        self.node = BROKER
        self.failures = {}

    def run(self):
        """Returns each case's outcome and details."""
        self.write_history()
        group = self.cluster.brokers
        if self.plan.scope == "controller":
            group = self.cluster.controllers
            self.node = self.controller_with_role(self.plan.cases[0].role)
        replica_dirs = {f"{topic}-0" for topic in self.cluster.states()}
        peers = [node for node in group if node != self.node and self.plan.restart in ("first", "last")]
        if self.plan.state != "running":
            (self.cluster.stop if self.plan.state == "stopped" else self.cluster.kill)(self.node, *peers)
        applied = {case: self.damage(case, replica_dirs) for case in self.plan.cases}
        if any(applied.values()):
            self.restart(peers)
            self.check()
        results = {}
        for case, description in applied.items():
            found = [self.failures.pop(topic) for topic in self.topics[case] if topic in self.failures]
            outcome, details = min(found, key=lambda failure: failure[0] in PASSING, default=("intact", ""))
            applies = description or outcome not in PASSING
            results[case] = (outcome, f"{description}: {details}") if applies else ("not applicable", "")
        return results

    def write_history(self):
        """Leaves four segments, several leader epochs, and older copies of the files."""
        self.workload.write_transactions(0, 1)
        if self.options.snapshots and self.plan.cases[0].file.endswith("*.checkpoint"):
            self.workload.write_metadata_snapshot()
        self.cluster.stop(BROKER)
        self.copy_files()
        self.cluster.start(BROKER)
        wait_for("the replicas to be in sync", self.elect_preferred_leaders)
        self.workload.write_transactions(1, 2, 3)
        self.copy_files()
        self.workload.delete_first_records()
        self.workload.wait_for_compaction(BROKER)
        assert not self.workload.write_record()

    def copy_files(self):
        """Keeps the oldest version of each file. A running node may remove one meanwhile."""
        self.backup.mkdir(exist_ok=True)
        homes = [self.cluster.home(node) for node in (BROKER, *self.cluster.controllers)]
        subprocess.run(["cp", "--recursive", "--no-clobber", *homes, self.backup], check=False, stderr=subprocess.DEVNULL)

    def controller_with_role(self, role):
        description = self.cluster.ottla("quorum", "status").stdout
        return int(re.search(rf"(?im)^\s*(10\d)\b.*\b{role}\b", description)[1])

    def damage(self, case, replica_dirs):
        chance = random.Random(f"{self.options.seed} {self.plan.name(case)}")
        if self.plan.scope == "replica":
            files = files_by_kind(self.cluster.replica_dir(BROKER, self.topics[case][0]), REPLICA_FILES)
        else:
            files = files_by_kind(self.cluster.home(self.node), BROKER_FILES if self.node == BROKER else CONTROLLER_FILES, replica_dirs)
        paths = files.get(case.file, [])
        # Not every file exists in every state.
        with contextlib.suppress(IndexError, FileNotFoundError):
            path = chance.choice(paths) if case.position == "any" else paths[POSITIONS[case.position]]
            return apply_damage(path, case.damage, self.backup / path.relative_to(self.cluster.root), chance)

    def restart(self, peers):
        if self.plan.restart == "never":
            return
        if self.plan.state == "running":
            self.cluster.stop(self.node)
        for nodes in (peers, [self.node]) if self.plan.restart == "last" else ([self.node], peers):
            log_sizes = {node: len(self.cluster.log(node)) for node in nodes}
            self.cluster.start(*nodes)
            for node, size in log_sizes.items():
                poll(lambda node=node, size=size: self.has_started(node, size), self.options.timeout)

    def has_started(self, node, log_size):
        return not self.cluster.is_running(node) or re.search("broker is ready|controller listening", self.cluster.log(node)[log_size:])

    def elect_preferred_leaders(self):
        """Whether every running broker is in every ISR, and leads where it is preferred."""
        running = list(filter(self.cluster.is_running, self.cluster.brokers))
        states = self.cluster.states().values()
        if not states or any(state.isr != running for state in states):
            return False
        if all(state.leader == state.replicas[0] or state.replicas[0] not in running for state in states):
            return True
        self.cluster.ottla("leaders", "elect", check=False)
        return False

    def record(self, failures):
        """A topic keeps its first failure, and is not used afterwards."""
        self.failures |= failures
        self.workload.topics = [topic for topic in self.workload.topics if self.failures.get(topic, PASSING)[0] in PASSING]

    def check(self):
        timeout = self.options.timeout
        poll(self.elect_preferred_leaders, timeout)
        unwritable = self.workload.write_record(timeout)
        self.record(dict.fromkeys(unwritable, ("unavailable", "a write failed")) | self.workload.check(timeout))
        if not self.cluster.is_running(self.node):
            self.record(dict.fromkeys(self.workload.topics, self.outcome_of_stop()))
            return
        # This does the scrubber's work at once.
        self.cluster.ottla("partitions", "verify", check=False)
        if not poll(lambda: not self.unrepaired_topics(), timeout):
            doctor = self.cluster.ottla("doctor", check=False)
            for topic in self.unrepaired_topics():
                named = f"{topic}-0" in doctor.stdout or (self.plan.scope != "replica" and not self.cluster.is_healthy())
                self.record({topic: ("reported" if named else "unnoticed", "the replica is incomplete or out of sync")})
            self.workload.topics = [topic for topic in self.workload.topics if topic not in self.failures]
        # Without one healthy peer, the damaged node serves every partition or is needed for the quorum.
        self.cluster.ottla("leaders", "elect", check=False)
        self.cluster.kill(2)
        if self.node != BROKER:
            self.cluster.kill(next(node for node in self.cluster.controllers if node != self.node))
        failures = self.workload.check(timeout)
        # A controller stops at its first vote after its quorum state was removed.
        if self.node != BROKER and not self.cluster.is_running(self.node):
            failures |= {topic: self.outcome_of_stop() for topic, (outcome, _) in failures.items() if outcome == "unavailable"}
        self.record(failures)

    def outcome_of_stop(self):
        log = self.cluster.log(self.node)
        outcome = "crashed" if "panicked" in log or self.cluster.processes[self.node].returncode < 0 else "reported"
        return outcome, log.splitlines()[-1]

    def unrepaired_topics(self):
        states = self.cluster.states()
        in_sync = {topic for topic, state in states.items() if BROKER in state.isr}
        return [topic for topic in self.workload.topics if topic not in in_sync or not self.is_complete(topic)]

    def is_complete(self, topic):
        """Whether the damaged broker stores the same batches as a healthy one. Replicas compact independently."""
        offsets = {record.offset for record in latest_values(self.workload.acknowledged[topic])}

        def batches(broker):
            stored = [batch for segment in self.cluster.segments(broker, topic) for batch in stored_batches(segment)]
            return [batch.data for batch in stored if is_compacted(topic) or batch.base_offset >= LOG_START]

        def live_records(broker):
            return [record for record in decode(b"".join(batches(broker)))[0] if record.offset in offsets]

        if not is_compacted(topic):
            return batches(BROKER) == batches(3)
        # The decoder raises many kinds of errors for damaged bytes.
        with contextlib.suppress(Exception):
            return live_records(BROKER) == live_records(3)
        return False


def select_rounds(options):
    chance, by_scope = random.Random(options.seed), collections.defaultdict(list)
    for plan in all_rounds():
        if cases := [case for case in plan.cases if re.search(options.only, plan.name(case))]:
            by_scope[plan.scope].append(plan._replace(cases=chance.sample(cases, min(options.cases, len(cases)))))
    return [plan for plans in by_scope.values() for plan in chance.sample(plans, min(options.rounds, len(plans)))]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="selects the sample and the damaged bytes")
    parser.add_argument("--rounds", type=int, default=sys.maxsize, help="the most rounds for replicas, brokers and controllers each")
    parser.add_argument("--cases", type=int, default=sys.maxsize, help="the most cases in a round")
    parser.add_argument("--only", default="", help="a regular expression for the names of the cases")
    parser.add_argument("--jobs", type=int, default=2, help="the number of concurrent rounds")
    parser.add_argument("--timeout", type=int, default=60, help="seconds that the cluster has for each step of its recovery")
    parser.add_argument("--snapshots", action="store_true", help="write a metadata snapshot in the rounds that damage one; takes minutes each")
    options = parser.parse_args()

    def run(plan):
        with Cluster(controllers=3 if plan.scope == "controller" else 1, settings=SETTINGS) as cluster:
            runner = RoundRunner(plan, cluster, options)
            results = runner.run()
        for case, (outcome, details) in results.items():
            if outcome not in ("intact", "not applicable"):
                print(f"{outcome}: {plan.name(case)} ({runner.topics[case][0]}): {details}")
        return [outcome for outcome, _ in results.values()]

    if not (rounds := select_rounds(options)):
        parser.error(f"no case matches {options.only!r}")
    with ThreadPoolExecutor(options.jobs) as pool:
        counts = collections.Counter(itertools.chain.from_iterable(pool.map(run, rounds)))
    print(f"matrix: {len(rounds)} rounds;", ", ".join(f"{count} {outcome}" for outcome, count in counts.most_common()))
    return any(outcome not in PASSING for outcome in counts)


if __name__ == "__main__":
    sys.exit(main())
