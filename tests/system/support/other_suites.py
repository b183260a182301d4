"""Runs another project's tests, unmodified, in its checkout and against a new cluster of three brokers.

They find the cluster in BROKERS, SR_URL and KGO_SEEDS, or in the file that RDKAFKA_TEST_CONF names. The brokers have the settings of
that project's own test cluster. For Karapace and Confluent's registry tests, PYTHON names an interpreter with pytest and their
packages: Karapace's dependencies on Python 3.12, or `confluent-kafka[avro,json,protobuf]` and trivup.
"""

import argparse
import os
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from support.cluster import Cluster
from support.paths import ROOT

PYTEST = (os.environ.get("PYTHON", sys.executable), "-m", "pytest", "-q", "--tb=short")
KARAPACE = (*PYTEST, "-o", "addopts=", "--import-mode=importlib", "--noconftest", "-p", "schemas.karapace_fixtures")
KARAPACE_REGISTRY = ("schema", "schema_protobuf", "schema_avro_references", "jsonschema", "dependencies_compatibility_protobuf")
SHORT_LOCKS = {"group.share.min.record.lock.duration.ms": 1000}


class Suite(NamedTuple):
    settings: dict[str, object]
    # The share consumer tests have none, because their commands differ between versions.
    command: tuple[str, ...] = ()
    brokers: int = 3


SUITES = {
    "franz-go": Suite({}),
    "librdkafka": Suite(SHORT_LOCKS | {"num.partitions": 4}),
    "confluent-kafka-python": Suite(SHORT_LOCKS | {"group.share.record.lock.duration.ms": 1000}),
    "confluent-registry": Suite({}, (*PYTEST, "tests/integration/schema_registry/_sync")),
    "karapace-registry": Suite({}, (*KARAPACE, *(f"tests/integration/test_{name}.py" for name in KARAPACE_REGISTRY))),
    "karapace-rest": Suite({"auto.create.topics.enable": "false"}, (*KARAPACE, "-p", "rest.karapace_fixtures", "tests/integration/kafka_rest_apis"), 1),
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("suite", choices=SUITES)
    parser.add_argument("checkout", type=Path, help="an absolute path")
    parser.add_argument("command", nargs=argparse.REMAINDER, help="the command of a share consumer suite, or more arguments for pytest")
    options = parser.parse_args()
    suite = SUITES[options.suite]
    command = [*suite.command, *options.command]
    if not command:
        parser.error(f"name the command that runs the tests of {options.suite}")
    with Cluster(suite.brokers, settings={"default.replication.factor": suite.brokers} | suite.settings) as cluster:
        registry = f"http://{cluster.address(1)}"
        # One of Confluent's tests starts version 7.0.1 unless it is given a cluster.
        environment = dict.fromkeys(("BROKERS", "BROKERS_7_0_1", "KGO_SEEDS"), cluster.bootstrap) | {"SR_URL": registry, "SR_URL_7_0_1": registry}
        environment["RDKAFKA_TEST_CONF"] = str(cluster.write_properties("test", {"bootstrap.servers": cluster.bootstrap}))
        is_karapace = options.suite.startswith("karapace")
        environment["PYTHONPATH"] = f"{options.checkout}:{options.checkout}/src:{ROOT}/tests/system" if is_karapace else ""
        return subprocess.run(command, cwd=options.checkout, env=os.environ | environment, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
