"""Runs a client library's own share consumer tests, unmodified, against a new cluster of three brokers.

The command runs in the library's checkout, and finds the cluster in BROKERS, SR_URL and KGO_SEEDS, or in the file that
RDKAFKA_TEST_CONF names. The brokers have the settings that the library's own test cluster has.
"""

import argparse
import os
import subprocess
import sys

from own_cluster import OwnCluster

SHORT_LOCKS = "group.share.min.record.lock.duration.ms=1000"
SETTINGS = {
    "franz-go": (),
    "librdkafka": (SHORT_LOCKS, "num.partitions=4"),
    "confluent-kafka-python": (SHORT_LOCKS, "group.share.record.lock.duration.ms=1000"),
}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("library", choices=SETTINGS)
    parser.add_argument("directory", help="where the command runs")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    arguments = parser.parse_args()
    cluster = OwnCluster(settings=SETTINGS[arguments.library])
    try:
        cluster.start()
        conf = cluster.data / "test.conf"
        conf.write_text(f"bootstrap.servers={cluster.bootstrap}\n")
        environment = os.environ | {
            "BROKERS": cluster.bootstrap,
            "KGO_SEEDS": cluster.bootstrap,
            "SR_URL": f"http://{cluster.bootstrap.split(',')[0]}",
            "RDKAFKA_TEST_CONF": str(conf),
            "PYTHONPATH": "",
        }
        done = subprocess.run(arguments.command, cwd=arguments.directory, env=environment, check=False)
    finally:
        cluster.close()
    sys.exit(done.returncode)


if __name__ == "__main__":
    main()
