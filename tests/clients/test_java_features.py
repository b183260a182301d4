"""The client features that the manual names, through the Java client. The cases are in java/src/Features.java."""

import glob
import os
import subprocess
import unittest

from java_tools import PATIENCE, SHORT_LIVED
from own_cluster import GROUP_TIMES, OwnCluster

_CASES = (
    "bootstrapControllers",
    "clientMetrics",
    "cooperativeRebalance",
    "deadLetters",
    "delegationToken",
    "deletedRecords",
    "offsetReset",
    "offsetsByTime",
    "patternInClient",
    "patternOnBroker",
    "protocolMigration",
    "quota",
    "readCommitted",
    "scramLogins",
    "shareAcknowledgements",
    "staticMember",
    "streamsGroup",
)
_USERS = (
    'org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="pw";'
)
_SETTINGS = (
    *GROUP_TIMES,
    "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
    f"listener.name.plaintext.plain.sasl.jaas.config={_USERS}",
    "delegation.token.secret.key=a-key-for-the-tokens-of-this-test",
    "broker.session.timeout.ms=60000",
    "group.initial.rebalance.delay.ms=0",
    "group.streams.initial.rebalance.delay.ms=0",
    "group.streams.heartbeat.interval.ms=300",
    "offsets.topic.num.partitions=1",
    "offsets.topic.replication.factor=1",
    "transaction.state.log.num.partitions=1",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
)
# scripts/start-cluster.sh puts the first controller this far above the first broker.
_CONTROLLER_PORT_OFFSET = 10_100


class JavaFeaturesTest(unittest.TestCase):
    def test_every_feature_delivers_a_record(self) -> None:
        cluster = OwnCluster(brokers=1, controllers=1, settings=_SETTINGS)
        self.addCleanup(cluster.close)
        cluster.start()
        host, port = cluster.bootstrap.rsplit(":", 1)
        places = [
            cluster.bootstrap,
            f"{host}:{int(port) + _CONTROLLER_PORT_OFFSET}",
            str(cluster.data / "streams"),
        ]
        jars = sorted(glob.glob(os.path.join(os.environ["KAFKA_JARS"], "*.jar")))
        path = ":".join([*jars, os.environ["JAVA_PROGRAMS"]])
        java = [
            "java",
            *SHORT_LIVED,
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
            "-cp",
            path,
        ]
        command = [*java, "Features", *places, *_CASES]
        done = subprocess.run(
            command, capture_output=True, text=True, timeout=PATIENCE, check=False
        )
        self.assertCountEqual(
            done.stdout.splitlines(),
            [f"{case} ok" for case in _CASES],
            done.stderr[-8000:],
        )
