"""Defaults that a policy or a mirror link has chosen, as declarative tools see them."""

import os

import pytest
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, ConfigSource

from support.site import Site, retry_until

TOPIC = "shop.orders"
POLICY = "policies: [{prefix: shop., config: {default.retention.ms: 90d, default.compression.type: zstd}}]"
NINETY_DAYS, SEVEN_DAYS = str(90 * 86_400_000), str(7 * 86_400_000)
DECLARED = {"segment.ms": "600000"}


def create_under_policy(site: Site) -> None:
    path = site.root / "policy.yaml"
    path.write_text(POLICY)
    site.ottla("apply", "-f", path)
    site.create(TOPIC, DECLARED)


def wait_for_state(site: Site, overrides: dict[str, str], retention: str = NINETY_DAYS) -> None:
    def state() -> tuple[dict[str, str], str, str]:
        (described,) = site.admin.describe_configs([ConfigResource("topic", TOPIC)]).values()
        entries = described.result()
        own = {key: entry.value for key, entry in entries.items() if entry.source == ConfigSource.DYNAMIC_TOPIC_CONFIG.value}
        return own, entries["retention.ms"].value, entries["compression.type"].value

    retry_until(f"{overrides} and a retention of {retention}", lambda: state() == (overrides, retention, "zstd"))


def replace_all(site: Site, declared: dict[str, str]) -> None:
    (altered,) = site.admin.alter_configs([ConfigResource("topic", TOPIC, set_config=declared)]).values()
    altered.result()


def check_defaults_stay_until_they_are_released(site: Site) -> None:
    wait_for_state(site, DECLARED)
    replace_all(site, DECLARED | {"retention.ms": NINETY_DAYS})
    wait_for_state(site, DECLARED | {"retention.ms": NINETY_DAYS})
    replace_all(site, {"retention.ms": "5000"})
    wait_for_state(site, {"retention.ms": "5000"}, "5000")
    deletion = ConfigEntry("retention.ms", None, incremental_operation=AlterConfigOpType.DELETE)
    (altered,) = site.admin.incremental_alter_configs([ConfigResource("topic", TOPIC, incremental_configs=[deletion])]).values()
    altered.result()
    wait_for_state(site, {})
    assert "compression.type: zstd" in site.ottla("apply", "--export").replace("default.compression.type", "").replace('"', "")
    assert "--unpin retention.ms" in site.ottla("configs", "alter", "--topic", TOPIC, "--delete", "retention.ms")
    wait_for_state(site, {})
    site.ottla("configs", "alter", "--topic", TOPIC, "--unpin", "retention.ms")
    wait_for_state(site, {}, SEVEN_DAYS)
    assert "had no pinned default" in site.ottla("configs", "alter", "--topic", TOPIC, "--unpin", "retention.ms")


@pytest.mark.filterwarnings("ignore:alter_configs has been deprecated")
def test_a_policys_defaults_are_defaults_on_the_primary_and_on_its_promoted_standby() -> None:
    with Site() as east, Site() as west:
        create_under_policy(east)
        west.link(east)
        west.mirror("failover", "--yes")
        for site in (east, west):
            check_defaults_stay_until_they_are_released(site)


@pytest.mark.release
def test_a_link_of_the_last_release_copies_a_policys_defaults_also_with_its_own_client_id() -> None:
    east, west = Site(), Site()
    west.binary = os.environ["OTTLA_LAST_RELEASE_BIN"]
    with east, west:
        create_under_policy(east)
        client_file = east.client_file()
        client_file.write_text(client_file.read_text() + "\nclient.id=standby\n")
        west.mirror("create", "--source-config", client_file)
        west.mirror("status", "--wait-for-lag", 0)
        copied = west.configs(TOPIC)
        assert (copied["retention.ms"], copied["compression.type"]) == (NINETY_DAYS, "zstd")
