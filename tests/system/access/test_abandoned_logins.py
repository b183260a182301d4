"""A client that goes away during its login has not failed to log in."""

import re

from kafka.protocol.sasl import SaslHandshakeRequest

from access.connection import TokenConnection
from access.team import TeamCluster
from support.waiting import wait_for


def unsuccessful_logins(team: TeamCluster) -> dict[str, int]:
    page = team.http(team.token("admin"), "GET", "/metrics").text
    counts = re.findall(r'^ottla_logins_total\{.*outcome="(failed|abandoned)".*\} ([1-9]\d*)$', page, re.MULTILINE)
    return {outcome: int(count) for outcome, count in counts}


def test_a_reset_connection_is_neither_a_failed_login_nor_a_warning() -> None:
    with TeamCluster() as team:
        before = unsuccessful_logins(team)
        with TokenConnection(team.address(1)) as connection:
            assert connection.send(SaslHandshakeRequest(version=1, mechanism="PLAIN")).error_code == 0
            connection.reset_on_close()
        wait_for("the end of the login", lambda: unsuccessful_logins(team) != before)
        assert "failed" not in unsuccessful_logins(team)
        assert not re.search(r"WARN.*connection closed", team.log(1))
