"""Two teams apply their own files to one cluster."""

from support.cluster import Cluster
from support.waiting import wait_for

SETTINGS = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
KINDS = "--prune=topics,configs,groups,users,acls,quotas"
NOTHING = "{topics: [], groups: [], users: [], acls: [], quotas: [], policies: []}"
TEAM = """
policies: [{prefix: TEAM., config: {partitions.max: 9}}]
topics: [{name: TEAM.events, partitions: 2, replicationFactor: 1}]
groups: [{name: TEAM.workers, config: {share.auto.offset.reset: earliest}}]
users: [{name: TEAM, passwordEnv: TEAM_PASSWORD}, {name: TEAM.app, passwordEnv: TEAM_PASSWORD}]
acls: [{principal: "User:search", resourceType: topic, name: TEAM., patternType: prefixed, operations: read}]
quotas:
  - {user: TEAM, config: {producer_byte_rate: 1MiB}}
  - {user: CN=TEAM.app, config: {producer_byte_rate: 1MiB}}
  - {clientId: TEAM.batch, config: {consumer_byte_rate: 1MiB}}
"""


def files(team):
    return TEAM.replace("TEAM", team)


def test_a_team_changes_only_its_own_prefix(monkeypatch):
    with Cluster(2, settings=SETTINGS) as cluster:

        def apply(team, text, *options, check=True):
            return cluster.ottla("apply", "-f", "-", f"--prefix={team}.", KINDS, *options, text=text, check=check)

        def export(*options):
            return cluster.ottla("apply", "--export", "-", *options).stdout

        plan = [line.split()[:2] for line in apply("search", files("search"), "--dry-run").stdout.splitlines()]
        assert ["create", "policy"] in plan
        assert ["create", "user"] in plan
        assert (
            "no SCRAM-SHA-512 password"
            in apply("search", files("search").replace(", passwordEnv: search_PASSWORD", ""), "--dry-run", check=False).stderr
        )
        assert "search_PASSWORD" in apply("search", files("search"), check=False).stderr

        for team in ("search", "payments"):
            monkeypatch.setenv(f"{team}_PASSWORD", "secret")
            apply(team, files(team))
        cluster.ottla("acls", "add", "--principal=User:search", "--operation=describe", "--topic=*")
        cluster.ottla("acls", "add", "--principal=User:search", "--operation=describe", "--cluster")
        cluster.ottla("acls", "add", "--principal=User:guest", "--operation=read", "--topic=search.events", "--deny")
        assert apply("search", files("search"), "--dry-run").stdout == "the cluster matches the files\n"
        apply("search", files("search"), "--check")
        assert apply("search", files("payments"), check=False).stderr.count("is outside --prefix search.") == 9

        cluster.ottla("produce", "payments.events", text="record\n" * 1000)
        size = wait_for("the size", lambda: cluster.rows("topics", "list", "--sizes", "--prefix=payments.")[0]["size"])
        sizes = {"payments.": size, "search.": 0}
        wait_for("the prefixes' sizes", lambda: {row["prefix"]: row["size"] for row in cluster.rows("policies", "list")} == sizes)

        payments = export("--prefix=payments.")
        assert "payments.events" in payments
        assert "search.events" not in payments
        assert "end it with" in apply("search", NOTHING, "--prefix=pay", "--yes", check=False).stderr
        assert "limit the team" in apply("search", NOTHING, "--prune=policies", "--yes", check=False).stderr
        apply("search", NOTHING, "--yes")
        assert export("--prefix=payments.") == payments
        assert not cluster.rows("topics", "list", "--prefix=search.")
        assert "search.workers" not in export()
        # The policy, the DENY rule, and the user without the separator and its quota may belong to others.
        assert [row["prefix"] for row in cluster.rows("policies", "list")] == ["payments.", "search."]
        assert {row["user"] for row in cluster.rows("users", "list")} == {"payments", "payments.app", "search"}
        assert "User:guest" in export("--prefix=search.")
        assert (len(cluster.rows("acls", "list")), len(cluster.rows("quotas", "list"))) == (4, 4)

        cluster.kill(2)
        wait_for("an unknown size", lambda: cluster.rows("policies", "list")[0]["size"] is None)
