"""Runs one scenario on three nodes with default settings, and prints each result as a line of JSON.

These scenarios time the start and the failovers after kill -9, and then count elections under a light load:
  healthy            no fault
  slow-lookups       every name lookup takes 5 s
  slow-syncs         every sync takes 500 ms
  slow-links         round trips of 300 ms between the nodes, with TLS and SASL

The others:
  vanished-machine   what clients see when a machine stops without closing its connections
  no-controllers     what clients see while all controllers are down, and when they return
  saturated          elections and ISR changes while producers write as fast as they can

These scenarios limit the brokers' volumes, need root, and check goals. `bench/faults.sh overload --help` has their options:
  overload, overload-return, overload-hung-disk, overload-slow-disk
  rolling-restart, return, drain, heal, add-broker, delete-topic, pause, demoted-failover
"""

import argparse
import json
import os
import signal
import sys
from contextlib import closing
from dataclasses import replace
from pathlib import Path

from . import scenarios
from .busy import command as busy
from .cluster import Cluster, Environment, kafka, ottla
from .folder import run_folder

_PROMPT_RETENTION = ("log.retention.check.interval.ms=1000", "log.segment.delete.delay.ms=0")
# The steps, the environment and the default of --watch.
_SCENARIOS = {
    "healthy": (scenarios.environment, Environment(), 300),
    "slow-lookups": (scenarios.environment, Environment(slow_lookups=True), 300),
    "slow-syncs": (scenarios.environment, Environment(sync_ms=500), 300),
    "slow-links": (scenarios.environment, Environment(round_trip_ms=300, tls_and_sasl=True), 300),
    "vanished-machine": (scenarios.vanished_machine, Environment(can_unplug=True), 120),
    "no-controllers": (scenarios.no_controllers, Environment(separate_controllers=True), 300),
    "saturated": (scenarios.saturated, Environment(settings=_PROMPT_RETENTION), 600),
}


def main() -> int:
    # Process 1 ignores the signals for which it has no handler.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    if sys.argv[1:] and sys.argv[1] in busy.SCENARIOS:
        return busy.main()
    parser = argparse.ArgumentParser("bench/faults.sh", None, __doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("scenario", choices=_SCENARIOS, metavar="SCENARIO")
    parser.add_argument("--kafka", action="store_true", help="run Apache Kafka instead of Ottla")
    parser.add_argument("--watch", type=float, metavar="SECONDS", help="default: 300; vanished 120; saturated 600")
    parser.add_argument("--rounds", type=int, default=3, help="failovers or clients of each kind (default: 3)")
    parser.add_argument("--with-controller", action="store_true", help="the active controller's machine vanishes")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of every node")
    parser.add_argument("--logs", type=Path, metavar="FOLDER", help="keep the logs of nodes and clients here")
    parser.add_argument("--lock", type=Path, metavar="FILE", help="hold a shared flock in phases that need idle CPUs")
    arguments = parser.parse_args()
    if os.getpid() != 1:
        parser.error("start this with bench/faults.sh: it changes the network and the mounts of its namespaces")
    if arguments.with_controller and arguments.scenario != "vanished-machine":
        parser.error("--with-controller applies only to vanished-machine")
    steps, environment, default_watch = _SCENARIOS[arguments.scenario]
    environment = replace(environment, settings=[*environment.settings, *arguments.set])
    watch = default_watch if arguments.watch is None else arguments.watch
    options = scenarios.Options(watch, arguments.rounds, arguments.with_controller, arguments.lock)
    with run_folder(arguments.logs) as folder:
        try:
            with closing(Cluster(kafka() if arguments.kafka else ottla(), environment, folder)) as cluster:
                for result in steps(cluster, options):
                    print(json.dumps(result), flush=True)
        except (TimeoutError, ChildProcessError) as error:
            print(json.dumps({"failed": str(error)}), flush=True)
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
