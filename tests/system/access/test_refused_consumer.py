"""`ottla consume` fails if the leader of one of its partitions refuses the login, although another broker accepts it."""

from access.team import PASSWORD, SETTINGS, TeamCluster
from support.waiting import wait_for

PASSWORDS_KEY = "listener.name.plaintext.plain.sasl.jaas.config"


def test_consume_fails_while_one_leader_has_another_password() -> None:
    with TeamCluster(brokers=2) as cluster:
        cluster.ottla("topics", "create", "orders", "--partitions", 2, "--replication-factor", 1)
        cluster.add_acl("User:alice", "read", "--topic", "orders")
        for partition in (0, 1):
            cluster.ottla("produce", "orders", "--partition", partition, text=f"record {partition}\n")
        login = cluster.password_login("alice")
        consume = ["consume", "orders", "--from-beginning", "--count", 2, "--bootstrap-server", cluster.address(1)]
        accepted = cluster.run_as(login, *consume)
        assert sorted(accepted.stdout.splitlines()) == ["record 0", "record 1"], accepted.stderr

        cluster.stop(2)
        cluster.settings[PASSWORDS_KEY] = str(SETTINGS[PASSWORDS_KEY]).replace(f'user_alice="{PASSWORD}"', 'user_alice="changed"')
        cluster.start(2)
        wait_for("broker 2 to lead its partition", lambda: cluster.ottla("consume", "orders", "--from-beginning", "--count", 2, check=False).returncode == 0)

        refused = cluster.run_as(login, *consume)
        assert refused.returncode == 1
        assert "Authentication" in refused.stderr
