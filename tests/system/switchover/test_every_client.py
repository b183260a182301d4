"""All common client libraries follow a switchover with default settings, although their bootstrap name still leads to the old primary.

Both clusters have the broker ids 1 to 6. With `-n 0 -s`, the tests print each client's pauses.
"""

import time
from contextlib import ExitStack

import pytest
from kafka.protocol.metadata import MetadataRequest

from support import wire
from support.waiting import wait_for
from switchover.clusters import Cluster, ClusterPair, cluster_pair
from switchover.default_clients import HEADER, LIBRARIES, DefaultClients

pytestmark = [pytest.mark.slow, pytest.mark.isolated, pytest.mark.kafka]

BROKERS = 6


def start(pair: ClusterPair, stack: ExitStack, libraries: tuple[str, ...], is_secured: bool) -> list[DefaultClients]:
    clients = [DefaultClients(pair, library, is_secured) for library in libraries]
    # One at a time, because KafkaJS gives a connection only a second.
    for client in clients:
        assert stack.enter_context(client).catch_up(), f"{client.name}: {client.failures[:3]}"
    return clients


def behind(clients: list[DefaultClients]) -> dict[str, list[str]]:
    return {client.name: client.failures[:3] for client in clients if not client.catch_up()}


def switch_over(pair: ClusterPair, clients: list[DefaultClients], title: str) -> str:
    """The name is left as it is. Returns the command's output."""
    assert not behind(clients)
    pair.standby.ottla("mirror", "status", "dr", "--wait-for-lag", 1000)
    began = time.monotonic()
    output = pair.run("reverse", "--move-clients")
    pair.primary, pair.standby = pair.standby, pair.primary
    for client in clients:
        client.send("idle")
    stuck = behind(clients)
    print(f"\n{title}", HEADER, *(client.row(began) for client in clients), sep="\n")
    assert not stuck and "every active client" in output
    return output


def finish(clients: list[DefaultClients]) -> None:
    for client in clients:
        client.stop()
    assert not behind(clients)
    for client in clients:
        client.check_logs()


def leader_epoch(cluster: Cluster, topic: str) -> int:
    request = MetadataRequest(version=9, topics=[MetadataRequest.MetadataRequestTopic(name=topic)], allow_auto_topic_creation=False)
    return wire.send(cluster.address, request).topics[0].partitions[0].leader_epoch


def test_plaintext_clients_follow_two_reversals_of_a_link_that_uses_another_listener() -> None:
    with cluster_pair(BROKERS) as pair, ExitStack() as stack:
        clients = start(pair, stack, LIBRARIES, is_secured=False)
        pair.create_link()
        for title in ("plaintext", "plaintext, back to the first cluster"):
            # A classic group would wait for the members that it still has in that cluster.
            wait_for("the standby's sessions to end", lambda: "Stable" not in pair.standby.ottla("groups", "list"))
            # Clients ignore metadata with a lower epoch than they know. The second reversal goes to a cluster that had lower ones.
            known = leader_epoch(pair.primary, "java-4-one")
            switch_over(pair, clients, title)
            assert leader_epoch(pair.primary, "java-4-one") > known
            pair.wait_for_link()
        finish(clients)


def test_clients_with_tls_and_logins_move_and_no_longer_need_the_old_primary() -> None:
    with cluster_pair(BROKERS) as pair, ExitStack() as stack:
        clients = start(pair, stack, LIBRARIES, is_secured=True)
        pair.create_link()
        switch_over(pair, clients, "TLS and SCRAM")
        pair.point_name_at(pair.primary)
        pair.standby.kill(*pair.standby.hosts)
        for client in clients:
            client.send("idle")
        finish(clients)


def test_clients_other_than_franz_go_accept_other_topic_ids() -> None:
    with cluster_pair(BROKERS) as pair, ExitStack() as stack:
        clients = start(pair, stack, tuple(library for library in LIBRARIES if library != "franz-go"), is_secured=False)
        # A cluster never uses an id twice.
        pair.create_link()
        pair.standby.ottla("mirror", "delete", "dr", "--delete-topics", "--yes")
        pair.create_link()
        assert "another id here, so their franz-go clients must be restarted" in switch_over(pair, clients, "other topic ids")
        finish(clients)
