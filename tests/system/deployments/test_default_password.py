"""Replaces Bitnami's default controller password in an existing cluster, as the manual describes it."""

import base64
import contextlib
import http.client
import os
import unittest
from http import HTTPStatus
from unittest import mock

import pytest

from deployments.deployment import Deployment
from support.waiting import TIMEOUT, wait_for

JAAS_KEY = "listener.name.controller.plain.sasl.jaas.config"
PLAIN_LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="controller_user"'


class Bitnami(Deployment):
    def __init__(self, mechanism: str, controllers: int) -> None:
        settings = {
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            "sasl.mechanism.controller.protocol": mechanism,
        }
        super().__init__(brokers=1, controllers=controllers, settings=settings, binary=os.environ["OTTLA_LAST_RELEASE_BIN"])
        self.variables = {"OTTLA_KAFKA_ENV": "true", "KAFKA_CLIENT_USERS": "app", "KAFKA_CLIENT_PASSWORDS": "app-secret"}
        # A new cluster would refuse the default unless it is given.
        self.variables["KAFKA_CONTROLLER_PASSWORD"] = "bitnami"

    def start(self, *nodes: int) -> None:
        with mock.patch.dict(os.environ, self.variables):
            super().start(*nodes)

    def roll(self, name: str, settings: dict[str, object]) -> None:
        self.binary = os.environ["OTTLA_BIN"]
        for node in self.controllers + self.brokers:
            self.stop(node)
            self.restart_with(node, settings)
            self.wait_until_ready(1)
            self.expect_quorum(f"{name}-{node}")

    def accepts(self, password: str) -> bool:
        login = base64.b64encode(f"controller_user:{password}".encode()).decode()
        with contextlib.closing(http.client.HTTPConnection(self.internal_address(101), timeout=TIMEOUT)) as connection:
            connection.request("GET", "/metrics", headers={"Authorization": f"Basic {login}"})
            return connection.getresponse().status == HTTPStatus.OK

    def is_reported(self) -> bool:
        return "default password" in " ".join(self.ottla("doctor", check=False).stdout.split())

    def expect_default(self, *, is_accepted: bool) -> None:
        wait_for("the login's result", lambda: self.accepts("bitnami") == is_accepted)
        wait_for("doctor", lambda: self.is_reported() == is_accepted)


class CombinedNode(unittest.TestCase):
    def test_doctor_reports_a_default_password_that_is_only_accepted(self) -> None:
        with Deployment(brokers=1) as cluster:
            cluster.stop(1)
            clients = f"127.0.0.1:{cluster.reserve_port()}"
            cluster.settings |= {
                "process.roles": "broker,controller",
                "listeners": f"PLAINTEXT://{clients},CONTROLLER://{cluster.internal_address(101)}",
                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
                "sasl.mechanism.controller.protocol": "PLAIN",
                "sasl.enabled.mechanisms": "PLAIN",
            }
            for accepted in ("bitnami", "new"):
                cluster.stop(101)
                cluster.restart_with(101, {JAAS_KEY: f'{PLAIN_LOGIN} password="new" user_controller_user="{accepted}";'})
                wait_for("the broker", lambda: cluster.ottla("topics", "list", "-b", clients, check=False).returncode == 0)
                report = " ".join(cluster.ottla("doctor", "-b", clients, check=False).stdout.split())
                self.assertIn("only one voter", report)
                self.assertEqual("default password" in report, accepted == "bitnami", report)


@pytest.mark.release
class DefaultPassword(unittest.TestCase):
    def test_two_rolling_restarts_replace_the_password_beginning_with_an_upgrade(self) -> None:
        for mechanism in ("PLAIN", "SCRAM-SHA-512"):
            # Two voters have a quorum only while they accept each other.
            with self.subTest(mechanism), Bitnami(mechanism, controllers=2) as cluster:
                cluster.variables |= {"KAFKA_CONTROLLER_PASSWORD": "new", "KAFKA_CONTROLLER_PREVIOUS_PASSWORD": "bitnami"}
                cluster.roll("both", {})
                wait_for("doctor", cluster.is_reported)
                del cluster.variables["KAFKA_CONTROLLER_PREVIOUS_PASSWORD"]
                cluster.roll("retire", {})
                cluster.expect_default(is_accepted=False)

    def test_a_stored_credential_is_reported_after_an_upgrade_until_it_is_replaced(self) -> None:
        with Bitnami("SCRAM-SHA-512", controllers=1) as cluster:
            password = cluster.root / "password"
            # The fixture formats the directories itself, so the first start has stored no users.
            password.write_text("bitnami")
            cluster.ottla("users", "set-password", "controller_user", "--password-file", password)
            cluster.stop(1, 101)
            cluster.binary, cluster.variables["KAFKA_CONTROLLER_PASSWORD"] = os.environ["OTTLA_BIN"], "new"
            cluster.start(101, 1)
            cluster.wait_until_ready(1)
            cluster.expect_default(is_accepted=True)
            password.write_text("new")
            cluster.ottla("users", "set-password", "controller_user", "--password-file", password)
            cluster.expect_default(is_accepted=False)
            cluster.expect_quorum("orders")
