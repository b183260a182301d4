"""Details of the commands that operators use every day."""

import subprocess

import pytest

from support.cluster import Cluster
from support.waiting import wait_for


class TestDailyCommands:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls):
        with Cluster(1, settings={"group.initial.rebalance.delay.ms": 0}) as cluster:
            for topic in ("orders", "other"):
                cluster.ottla("topics", "create", topic)
            cluster.ottla("produce", "orders", text="a\nb\n")
            yield cluster

    def test_json_has_a_topics_offsets(self, cluster):
        (row,) = cluster.rows("topics", "describe", "orders")
        assert (row["start_offset"], row["end_offset"]) == (0, 2)

    def test_json_has_a_members_partitions(self, cluster):
        command = [cluster.binary, "consume", "orders", "--group=billing", "-b", cluster.bootstrap]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as member:
            try:
                (row,) = wait_for("a member", lambda: [row for row in cluster.rows("groups", "describe", "billing") if row["partitions"]])
            finally:
                member.kill()
        assert (row["host"], row["partitions"]) == ("127.0.0.1", {"orders": [0]})

    def test_a_time_may_be_an_age(self, cluster):
        cluster.ottla("topics", "delete-records", "orders", "--before-time=20m", "--yes")
        assert cluster.rows("topics", "describe", "orders")[0]["start_offset"] == 0

    def test_an_unknown_broker_gets_no_settings(self, cluster):
        setting = "--set=log.retention.ms=7d"
        assert "no broker 7" in cluster.ottla("configs", "alter", "--broker=7", setting, check=False).stderr
        cluster.ottla("configs", "alter", "--broker=1", setting, "--dry-run")

    def test_tls_for_a_plaintext_port_is_named(self, cluster):
        cluster.ottla("certificates", "create-authority", "--authority", cluster.root)
        settings = {"security.protocol": "SSL", "ssl.truststore.type": "PEM", "ssl.truststore.location": cluster.root / "ca.pem"}
        file = cluster.write_properties("tls", settings)
        assert f"no TLS, but {file}" in cluster.ottla("topics", "list", "--command-config", file, check=False).stderr

    def test_a_certificate_shows_its_issuer_and_expiry(self, cluster):
        cluster.ottla("certificates", "create-authority", "--authority", cluster.root / "shown")
        assert "issuer: CN=Ottla CA\nexpires: 2" in cluster.ottla("certificates", "show", cluster.root / "shown/ca.pem").stdout

    def test_bash_completes_the_names_of_topics(self, cluster):
        script = """eval "$("$0" completions bash)"
            COMP_LINE="ottla topics -b $1 describe or" COMP_WORDS=(ottla topics -b "$1" describe or) COMP_CWORD=5
            _ottla_with_names "$0" or describe && echo "${COMPREPLY[@]}"
        """
        assert subprocess.check_output(["bash", "-c", script, cluster.binary, cluster.bootstrap], text=True) == "orders\n"
