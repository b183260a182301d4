"""Group settings across a link: changes, reversals, missing rights, and Kafka as the source."""

import json
import shutil

import pytest
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

from support import java
from support.site import Kafka, MirrorTest, Site, retry_until, values

pytestmark = pytest.mark.slow

LIMIT, ISOLATION, RESET = "share.delivery.count.limit", "share.isolation.level", "share.auto.offset.reset"
DYNAMIC_GROUP_CONFIG = 8


def configure(site: Site, settings: dict[str, str | None], group: str = "workers") -> None:
    changes = [
        ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET if value else AlterConfigOpType.DELETE)
        for key, value in settings.items()
    ]
    for altered in site.admin.incremental_alter_configs([ConfigResource("group", group, incremental_configs=changes)]).values():
        altered.result()


def settings_of(site: Site, group: str = "workers") -> dict[str, str]:
    (described,) = site.admin.describe_configs([ConfigResource("group", group)]).values()
    return {key: entry.value for key, entry in described.result().items() if entry.source == DYNAMIC_GROUP_CONFIG}


def sync_again(site: Site) -> str:
    """A resumed link copies all settings at once."""
    site.pause()
    site.mirror("resume")
    return site.mirror("status", "--wait-for-lag", 0)


class GroupSettings(MirrorTest):
    def test_settings_follow_the_primary_through_two_reversals(self) -> None:
        east, west = self.site({"group.share.max.delivery.count.limit": 25}), self.site()
        east.create("jobs")
        configure(east, {LIMIT: "20", ISOLATION: "read_committed", RESET: "earliest"})
        configure(east, {LIMIT: "3"}, "unselected")
        west.link(east, "--groups", "workers")
        self.assertIn(f"{LIMIT}=20 is not copied", west.mirror("status"))
        self.assertEqual((settings_of(west), settings_of(west, "unselected")), ({ISOLATION: "read_committed", RESET: "earliest"}, {}))

        configure(east, {LIMIT: "4"})
        west.turn("reverse", east)
        configure(west, {LIMIT: "6", RESET: None})
        east.turn("reverse", west)
        self.assertEqual(settings_of(east), {LIMIT: "6", ISOLATION: "read_committed"})

        configure(west, {LIMIT: "8"})
        configure(east, {LIMIT: "7", ISOLATION: None})
        self.assertIn("keeps the value that was set here", sync_again(west))
        self.assertEqual(settings_of(west), {LIMIT: "8"})

    def test_a_user_who_may_not_describe_settings_keeps_a_working_link(self) -> None:
        east, west = self.site(users=["link"]), self.site(users=["link"])
        east.create("jobs")
        configure(east, {LIMIT: "3"})

        def allow(operation: str, resource: str, command: str = "add") -> None:
            east.ottla("acls", command, "--principal", "User:link", "--operation", operation, resource)

        for operation, resource in (("all", "--topic=*"), ("describe", "--cluster"), ("describe", "--group=*")):
            allow(operation, resource)
        west.mirror("create", "--source-config", east.client_file("link"), "--skip-quotas")
        status = west.mirror("status", "--wait-for-lag", 0)
        self.assertIn("cannot compare the source's list of groups with settings", status)
        self.assertIn("does not copy: quotas", status)
        allow("describe_configs", "--cluster")
        self.assertRegex(sync_again(west), '"workers": its settings are not copied.*allow DescribeConfigs')
        allow("describe_configs", "--group=*")
        self.assertNotIn("workers", sync_again(west))
        allow("describe_configs", "--group=*", "remove")
        self.assertIn("allow DescribeConfigs", west.mirror("promote"))
        self.assertEqual(settings_of(west), {LIMIT: "3"})

    def test_a_resync_adds_no_row_twice(self) -> None:
        east, west = self.site(), self.site()
        west.stop()
        west.write_properties(west.config.stem, west.settings | {"ottla.tier.url": west.root / "store"})
        west.start()
        east.create("changes", {"cleanup.policy": "compact"})
        east.produce("changes", values("kept", 10), key="a")
        east.stop()
        shutil.copytree(east.data, east.root / "backup")
        east.start()
        east.produce("changes", values("lost", 5), key="b")
        west.link(east)
        west.ottla("configs", "alter", "--topic=changes", "--set=ottla.iceberg.mode=key_value", "--set=ottla.iceberg.target.lag.ms=100")

        def row_count() -> int:
            return json.loads(west.run(["tables", "describe", "changes", "--output=json"], west.address).stdout).get("rows") or 0

        retry_until("the rows", lambda: row_count() == 15)
        # The restored source writes in the leader epoch of the records that it has lost.
        east.stop()
        shutil.rmtree(east.data)
        shutil.move(east.root / "backup", east.data)
        east.start()
        east.produce("changes", values("new", 2), key="c")
        west.wait_for_status("ottla mirror resync")
        west.mirror("resync", "--yes")
        retry_until("the new rows", lambda: row_count() > 15)
        west.mirror("status", "--wait-for-lag", 0)
        self.assertEqual(row_count(), 17)


@pytest.mark.kafka
@pytest.mark.parametrize(("version", "expected"), [("4.4.0", {ISOLATION: "read_committed"}), ("3.9.2", {})])
def test_kafka_as_the_source(version: str, expected: dict[str, str]) -> None:
    with Kafka(java.broker_and_tools(version), {"log.retention.hours": 24}) as kafka, Site() as west:
        kafka.create("jobs")
        if expected:
            configure(kafka, dict(expected))
            retry_until("the settings", lambda: settings_of(kafka) == expected)
        west.link(kafka)
        warnings = [line for line in west.mirror("status").splitlines() if line.startswith("warning")]
        assert len(warnings) == 1 and "log.retention.ms is 86400000 at the source" in warnings[0], warnings
        assert settings_of(west) == expected
        file = west.root / "cluster.yaml"
        file.write_text("topics: [{name: jobs}]")
        west.ottla("apply", "-f", file, "--check")
