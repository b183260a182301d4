"""A dry run of `ottla apply` agrees with the controller, whose file has other defaults than the brokers' files."""

from support.cluster import Cluster
from support.waiting import wait_for

POLICIES = """policies:
  - {prefix: wide., config: {topic.partitions.min: 4, partitions.max: 6}}
  - {prefix: brief., config: {max.retention.ms: 2d}}
"""


class SeparateDefaults(Cluster):
    def start(self, *nodes: int) -> None:
        common = self.settings
        for node in nodes:
            self.settings = common | ({"num.partitions": 4, "log.retention.hours": 24} if node in self.controllers else {})
            super().start(node)
        self.settings = common


def test_a_plan_gets_the_controllers_verdict() -> None:
    with SeparateDefaults(1) as cluster:

        def problems(text: str) -> str:
            result = cluster.ottla("apply", "-f", "-", "--dry-run", text=text, check=False)
            return str(result.stderr) if result.returncode else ""

        verdicts = [problems(POLICIES + "topics: [{name: wide.a}]")]
        cluster.ottla("apply", "-f", "-", text=POLICIES)
        wait_for("the policies", lambda: len(cluster.rows("policies", "list")) == 2)
        verdicts += [problems(f"topics: [{topics}]") for topics in ("{name: wide.a}, {name: wide.b}", "{name: brief.a}")]
        print(verdicts)
        assert verdicts[0] == ""
        assert "would have 8 partitions" in verdicts[1]
        assert "max.retention.ms is 172800000" in verdicts[2]
        assert not cluster.states()
