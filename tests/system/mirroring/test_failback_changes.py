"""Group settings, quotas and ACLs that are changed between a failover and its failback."""

import json

import pytest

from mirroring.test_settings import ISOLATION, LIMIT, RESET, configure, settings_of
from support.site import Site

pytestmark = pytest.mark.slow


def eves_reads(topic: str) -> list[str]:
    return ["--principal", "User:eve", "--operation", "read", "--topic", topic]


def test_changes_since_the_failover_outlast_the_failback_and_the_reversal() -> None:
    with Site(users=["eve"]) as east, Site(users=["eve"]) as west:
        east.create("orders")
        configure(east, {LIMIT: "3", ISOLATION: "read_committed", RESET: "earliest"})
        east.ottla("quotas", "set", "--user", "eve", "producer_byte_rate=1000", "consumer_byte_rate=2000")
        east.ottla("acls", "add", *eves_reads("*"))
        for topic in ("orders", "payroll"):
            east.ottla("acls", "add", *eves_reads(topic), "--deny")
        west.link(east, "--exclude-topics", "payroll")
        west.mirror("failover", "--yes")

        configure(west, {LIMIT: "7", RESET: None})
        west.ottla("quotas", "remove", "--user", "eve", "producer_byte_rate")
        west.ottla("quotas", "set", "--user", "eve", "consumer_byte_rate=5000")
        for topic in ("orders", "payroll"):
            west.ottla("acls", "remove", *eves_reads(topic))
        output = west.turn("failback", east, "--yes")
        print(output)
        for change in (f"{LIMIT}=7", f"{RESET} is removed", "producer_byte_rate is removed", "consumer_byte_rate=5000"):
            assert change in output
        east.turn("reverse", west)

        for site in (east, west):
            assert settings_of(site) == {LIMIT: "7", ISOLATION: "read_committed"}
            quotas = json.loads(site.ottla("quotas", "list", "--output", "json"))
            assert [(row["quota"], row["value"]) for row in quotas] == [("consumer_byte_rate", 5000)]
            assert "orders" not in site.ottla("acls", "list")
        # The link never copied this topic, so its DENY still protects it.
        assert "payroll" in east.ottla("acls", "list")
