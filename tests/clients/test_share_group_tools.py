"""Kafka's tools for share groups, and `ottla groups`, follow one group from its creation to its deletion."""

import json
import os
import subprocess
from typing import Any

import java_tools
from cluster import BOOTSTRAP, PATIENCE, ClusterTest, create_topic, unused_name
from group_consumers import PARTITIONS, fill

EACH = 10


def ottla_groups(*arguments: str) -> list[dict[str, Any]]:
    """The rows that `ottla groups` prints."""
    command = [os.environ["OTTLA_BIN"], "groups", *arguments, "--bootstrap-server", BOOTSTRAP, "--output", "json"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert done.returncode == 0, done.stderr
    rows: list[dict[str, Any]] = json.loads(done.stdout)
    return rows


def tool(name: str, *arguments: str) -> list[list[str]]:
    """The words of each line that one of Kafka's tools prints."""
    return [line.split() for line in java_tools.output(name, "--bootstrap-server", BOOTSTRAP, *arguments).splitlines()]


class ShareGroupToolsTest(ClusterTest):
    def test_the_life_of_a_group(self) -> None:
        group, topic = unused_name(), create_topic(partitions=PARTITIONS)
        fill(topic, EACH * PARTITIONS)

        def administer(*arguments: str) -> list[list[str]]:
            return tool("kafka-share-groups", "--group", group, *arguments)

        def lags() -> list[int]:
            return [row["lag"] for row in ottla_groups("lag", group)]

        administer("--reset-offsets", "--topic", topic, "--to-earliest", "--execute")
        self.assertIn([group, "Share", "share"], tool("kafka-groups", "--list", "--share"))
        self.assertEqual(lags(), [EACH] * PARTITIONS)

        count = EACH * PARTITIONS
        printed = tool("kafka-console-share-consumer", "--group", group, "--topic", topic, "--max-messages", str(count))
        self.assertEqual(sorted(int(value) for [value] in printed), list(range(count)))
        self.wait_until(lambda: lags() == [0] * PARTITIONS, "the acknowledgements are not stored")
        self.wait_until(lambda: ottla_groups("describe", group)[0]["state"] == "Empty", "the consumer has not left")

        ottla_groups("reset-offsets", group, "--shift-by", "-3", "--execute")
        rows = [row for row in administer("--describe") if row[:1] == [group]]
        self.assertEqual([row[3:] for row in rows], [[str(EACH - 3), "3"]] * PARTITIONS)

        administer("--delete-offsets", "--topic", topic)
        self.assertEqual(lags(), [])
        administer("--delete")
        self.assertNotIn(group, [row["group"] for row in ottla_groups("list", "--type", "share")])
