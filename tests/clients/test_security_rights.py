"""What somebody without rights is answered, beside Apache Kafka: the same requests, the same expectations."""

import os
import subprocess
import unittest
from pathlib import Path

from real_kafka import RealKafka

_ROOT = Path(__file__).resolve().parents[2]
_SETTINGS = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
]


@unittest.skipUnless(os.environ.get("CLIENTS_FULL"), "only in the full form: tests/clients/run.sh --full")
class RightsTest(unittest.TestCase):
    def test_kafka_refuses_as_is_expected_of_ottla(self) -> None:
        kafka = RealKafka(settings=_SETTINGS)
        self.addCleanup(kafka.close)
        kafka.start()
        command = ["cargo", "test", "--quiet", "--locked", "-p", "ottla", "--test", "integration", "without_rights::"]
        environment = {**os.environ, "OTTLA_JUDGE": kafka.bootstrap}
        judged = subprocess.run(command, cwd=_ROOT, env=environment, capture_output=True, text=True, check=False)
        self.assertEqual(judged.returncode, 0, judged.stdout[-4000:] + judged.stderr[-2000:])


if __name__ == "__main__":
    unittest.main()
