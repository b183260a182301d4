"""Runs one scenario on brokers with limited volumes, while a probe writes to another topic with acks=all.
Prints its figures and then its goals, as lines of JSON. The exit code is 3 if it has missed a goal.

Producers offer three times the capacity of a volume for --watch seconds (60):
  overload             nothing else happens
  overload-return      a stopped broker returns after a sixth of that time
  overload-hung-disk   one of a broker's two volumes hangs for the middle two thirds
  overload-slow-disk   one volume falls to a tenth of its throughput after a sixth

They offer half of it:
  rolling-restart      each broker is down for --watch seconds (10), and the next stops when it is ready
  return               one broker is down for --watch seconds (60)
  drain                one of four brokers is drained after --watch seconds (30)
  heal                 one of four brokers is killed after --watch seconds (30), with a recovery delay of 5 s
  add-broker           a fourth broker starts after --watch seconds (30)
  delete-topic         their topic is deleted after --watch seconds (10)
  pause                one broker gets SIGSTOP for --watch seconds (2.5)

Without them:
  demoted-failover     the leader of 200 partitions is killed while a replica is demoted for syncs of 1 s
"""

import argparse
import json
import os
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import KafkaException

from ..cluster import Cluster, Environment, kafka, ottla
from ..folder import run_folder
from ..network import MACHINES, SPARE_MACHINE
from . import operations, options, overloads
from .options import Options
from .run import Run
from .volumes import Volumes

_FOUR_BROKERS = (*MACHINES, SPARE_MACHINE)


@dataclass(frozen=True)
class _Scenario:
    steps: Callable[[Run], None]
    watch: float = 60
    # The broker of each volume.
    volumes: Sequence[int] = MACHINES
    settings: Sequence[str] = ()
    slow_sync_ms: int = 0
    runs_on_kafka: bool = False


SCENARIOS = {
    "overload": _Scenario(overloads.overload, runs_on_kafka=True),
    "overload-return": _Scenario(overloads.returning_broker, runs_on_kafka=True),
    "overload-hung-disk": _Scenario(overloads.hung_disk, volumes=(*MACHINES, MACHINES[-1])),
    "overload-slow-disk": _Scenario(overloads.slow_disk),
    "rolling-restart": _Scenario(operations.rolling_restart, 10, runs_on_kafka=True),
    "return": _Scenario(operations.returning_broker, runs_on_kafka=True),
    "drain": _Scenario(operations.drain, 30, _FOUR_BROKERS),
    "heal": _Scenario(operations.heal, 30, _FOUR_BROKERS, ["ottla.replica.recovery.delay.ms=5000"]),
    "add-broker": _Scenario(operations.add_broker, 30, _FOUR_BROKERS),
    "delete-topic": _Scenario(operations.delete_topic, 10, runs_on_kafka=True),
    "pause": _Scenario(operations.pause, 2.5, runs_on_kafka=True),
    "demoted-failover": _Scenario(operations.demoted_failover, slow_sync_ms=operations.SLOW_SYNC_MS),
}


def _parse_options() -> Options:
    parser = argparse.ArgumentParser("bench/faults.sh", None, __doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("scenario", choices=SCENARIOS, metavar="SCENARIO")
    options.add_to(parser)
    chosen = parser.parse_args(namespace=Options())
    scenario = SCENARIOS[chosen.scenario]
    if os.getpid() != 1:
        parser.error("start this with bench/faults.sh: it changes the network and the mounts of its namespaces")
    if not os.access("/dev/loop-control", os.W_OK) or not os.access("/dev/fuse", os.W_OK):
        parser.error("this scenario needs root, loop devices and FUSE")
    if chosen.kafka and not scenario.runs_on_kafka:
        parser.error(f"Kafka has no counterpart of {chosen.scenario}")
    if chosen.peer and not os.access(chosen.peer, os.X_OK):
        parser.error(f"--peer: {chosen.peer} is not a program")
    chosen.watch = chosen.watch or scenario.watch
    return chosen


def _set_up(scenario: _Scenario, chosen: Options, folder: Path, cleanup: ExitStack) -> Run:
    volumes = cleanup.enter_context(closing(Volumes(folder)))
    for broker in scenario.volumes:
        volumes.add(broker, chosen)
    environment = Environment(
        sync_ms=scenario.slow_sync_ms,
        syncs_begin_fast=True,
        separate_controllers=not chosen.combined,
        settings=[*scenario.settings, *chosen.set],
        broker_machines=list(volumes.of),
        controller_machines=MACHINES if chosen.combined else MACHINES[:1],
        log_dirs={broker: [volume.path for volume in each] for broker, each in volumes.of.items()},
        earlier_release={MACHINES[1]: ottla(chosen.peer.resolve())} if chosen.peer else {},
    )
    cluster = cleanup.enter_context(closing(Cluster(kafka() if chosen.kafka else ottla(), environment, folder)))
    # A node that waits for a volume cannot be killed.
    cleanup.callback(volumes.unplug)
    return cleanup.enter_context(closing(Run(cluster, volumes, chosen)))


def main() -> int:
    chosen = _parse_options()
    scenario = SCENARIOS[chosen.scenario]
    try:
        with run_folder(chosen.logs) as folder, ExitStack() as cleanup:
            run = _set_up(scenario, chosen, folder, cleanup)
            try:
                scenario.steps(run)
            finally:
                run.note("the scenario has ended, and its volumes will be unplugged")
                print(json.dumps(run.figures), flush=True)
    except (TimeoutError, ChildProcessError, KafkaException) as error:
        print(json.dumps({"failed": str(error)}), flush=True)
        return 1
    met, missed = ([goal for goal, is_met in run.goals.items() if is_met == wanted] for wanted in (True, False))
    print(json.dumps({"goals_met": met, "goals_missed": missed}), flush=True)
    return 3 if missed else 0
