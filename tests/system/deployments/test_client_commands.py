"""The commands for share groups, client metrics subscriptions and delegation tokens."""

import json
import os
import subprocess
import unittest
from typing import Any

from deployments.deployment import Deployment
from support.waiting import TIMEOUT, wait_for


class Commands(unittest.TestCase):
    cluster: Deployment
    secured: str

    @classmethod
    def setUpClass(cls) -> None:
        cluster = cls.cluster = cls.enterClassContext(Deployment(brokers=1))
        cls.secured = f"127.0.0.1:{cluster.reserve_port()}"
        settings: dict[str, object] = {
            "listeners": f"PLAINTEXT://{cluster.address(1)},INTERNAL://{cluster.internal_address(1)},USERS://{cls.secured}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
            "listener.name.users.plain.sasl.jaas.config": 'PlainLoginModule required user_alice="secret";',
            "delegation.token.secret.key": "the-secret-of-all-tokens",
            "offsets.topic.replication.factor": 1,
        }
        cluster.restart_with(1, settings)
        cluster.wait_until_ready(1)

    def rows(self, line: str) -> Any:
        return json.loads(self.cluster.ottla(*line.split(), "--output=json").stdout)

    def error(self, line: str) -> str:
        done = self.cluster.ottla(*line.split(), check=False)
        self.assertEqual(done.returncode, 1, done)
        return str(done.stderr)

    def login(self, mechanism: str, options: str) -> str:
        file = self.cluster.root / f"{mechanism}.properties"
        file.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.jaas.config=Module required {options};\n")
        return f"-b {self.secured} --command-config {file}"

    def test_share_consumers_print_each_record_of_a_batch_once(self) -> None:
        def consume(*options: str) -> list[str]:
            return list(self.cluster.ottla("consume", "jobs", "--output=json", *options).stdout.splitlines())

        self.cluster.create("jobs", [1])
        produce = [self.cluster.binary, "produce", "jobs", "-b", self.cluster.bootstrap, "-Xcompression.type=lz4"]
        subprocess.run(produce, input="job\n" * 20, text=True, capture_output=True, timeout=TIMEOUT, check=True)
        advice = self.error("consume jobs --share-group=workers --from-beginning").split("`")[1]
        # A consumer that acquired more than it printed would use up the other records' two deliveries.
        self.cluster.ottla(*advice.split()[1:], "--set=share.delivery.count.limit=2")
        reader, writer = os.pipe()
        os.close(reader)
        self.addCleanup(os.close, writer)
        unread = [self.cluster.binary, "consume", "jobs", "-b", self.cluster.bootstrap, "--share-group=workers"]
        for _ in range(2):
            done = subprocess.run(unread, stdout=writer, stderr=subprocess.PIPE, text=True, timeout=TIMEOUT, check=False)
            self.assertEqual(done.returncode, 1, done)
            self.assertIn("closed after 0 records", done.stderr)
        printed = [consume("--share-group=workers", limit) for limit in ("--count=1", "--count=2", "--exit")]
        records = consume("--from-beginning", "--count=20")
        self.assertEqual(printed, [records[:1], records[1:3], records[3:]])
        self.assertEqual([row["lag"] for row in self.rows("groups lag workers")], [0])

    def test_a_subscription_is_set_replaced_and_deleted(self) -> None:
        def expect(*expected: dict[str, object]) -> None:
            wait_for(f"subscriptions {expected}", lambda: self.rows("client-metrics list") == list(expected))

        self.rows("client-metrics set apps --metrics a.,b. --interval 30s --match client_id=billing-.*")
        expect({"name": "apps", "metrics": "a.,b.", "interval_ms": 30_000, "match": "client_id=billing-.*"})
        self.assertIn("colour", self.error("client-metrics set apps --metrics * --match colour=red"))
        self.rows("client-metrics set apps --metrics *")
        expect({"name": "apps", "metrics": "*", "interval_ms": 300_000, "match": None})
        self.rows("client-metrics delete apps")
        expect()
        self.assertIn("does not exist", self.error("client-metrics delete apps"))

    def test_a_token_logs_in_until_it_is_expired(self) -> None:
        alice = self.login("PLAIN", 'username="alice" password="secret"')
        [token] = self.rows(f"tokens create --renewer User:bob --max-lifetime 2d {alice}")
        worker = self.login("SCRAM-SHA-256", f'username="{token["id"]}" password="{token.pop("hmac")}" tokenauth="true"')
        self.assertEqual(self.rows(f"tokens list {alice}"), [token | {"owner": "User:alice", "renewers": "User:bob"}])
        self.assertIn("a user's own credentials", self.error(f"tokens create {worker}"))
        self.assertIn("renewed until", self.rows(f"tokens renew {token['id']} {alice}")[0]["result"])
        self.rows(f"tokens expire {token['id']} {alice}")
        self.assertIn("does not exist", self.error(f"tokens renew {token['id']} {alice}"))
        self.assertIn("cannot log in", self.error(f"tokens create {worker}"))
