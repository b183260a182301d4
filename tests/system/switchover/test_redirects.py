"""What a former primary answers to single requests."""

import struct
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic
from kafka.protocol.consumer import FetchRequest, HeartbeatRequest, OffsetCommitRequest
from kafka.protocol.metadata import ApiVersionsRequest, FindCoordinatorRequest, MetadataRequest
from kafka.protocol.sasl import SaslAuthenticateRequest, SaslHandshakeRequest

from support import kafka_requests, wire
from support.site import Site

NOT_LEADER, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR = 6, 15, 16
KEY = "ottla.clients.turned.away"


@contextmanager
def connected(site: Site) -> Iterator[None]:
    """Keeps a connection open, so that a reversal knows the client id of `wire`."""
    with wire.Connection(site.address) as connection:
        connection.ask(metadata(9))
        yield


@contextmanager
def logged_in(site: Site, user: str) -> Iterator[wire.Connection]:
    with wire.Connection(site.sasl_address) as connection:
        connection.ask(SaslHandshakeRequest(version=1, mechanism="PLAIN"))
        assert connection.ask(SaslAuthenticateRequest(version=1, auth_bytes=f"\0{user}\0{user}".encode())).error_code == 0
        yield connection


@pytest.fixture(scope="class")
def sites() -> Iterator[tuple[Site, Site]]:
    """The old primary and the new one."""
    with Site(users=["shop", "operator"]) as east, Site(users=["shop", "operator"]) as west:
        for topic in ("orders", "salaries"):
            east.create(topic)
        east.ottla("acls", "add", "--principal", "User:shop", "--topic", "orders", "--operation", "describe")
        west.link(east)
        with connected(east), logged_in(east, "shop") as shop:
            shop.ask(metadata(9))
            assert "warning: some clients" not in west.turn("reverse", east, "--move-clients")
        yield east, west


def port(address: str) -> int:
    return int(address.split(":")[1])


def metadata(version: int) -> Any:
    return MetadataRequest(version=version, topics=[MetadataRequest.MetadataRequestTopic(name="orders")])


class TestFormerPrimary:
    def test_every_version_names_the_new_primary(self, sites: tuple[Site, Site]) -> None:
        east, west = sites
        for version in range(14):
            response = wire.send(east.address, metadata(version))
            assert [broker.port for broker in response.brokers] == [port(west.address)], version
            assert response.topics[0].partitions[0].leader_id == 1
        for version in range(7):
            response = wire.send(east.address, FindCoordinatorRequest(version=version, key="g", key_type=0, coordinator_keys=["g"]))
            assert (response.coordinators[0] if version >= 4 else response).port == port(west.address), version

    def test_a_client_without_a_software_name_gets_an_unknown_coordinator_id_once(self, sites: tuple[Site, Site]) -> None:
        find = FindCoordinatorRequest(version=2, key="g", key_type=0)
        with wire.Connection(sites[0].address) as connection:
            assert [connection.ask(find).node_id for _ in range(2)] == [1 << 30, 1]
        for earlier in (metadata(9), ApiVersionsRequest(version=3, client_software_name="test", client_software_version="1")):
            with wire.Connection(sites[0].address) as connection:
                connection.ask(earlier)
                assert connection.ask(find).node_id == 1

    def test_a_client_that_checks_the_cluster_id_must_fetch_metadata_before_it_gets_a_coordinator(self, sites: tuple[Site, Site]) -> None:
        east, west = sites
        cluster_id = wire.send(west.address, metadata(9)).cluster_id.encode()
        # ApiVersions of version 5, which kafka-python lacks.
        names = b"".join(bytes([len(name) + 1]) + name for name in (b"test", b"1", cluster_id))
        versions = struct.pack(">hhih", 18, 5, 1, 11) + b"system-test\0" + names + struct.pack(">ib", 1, 0)
        find = FindCoordinatorRequest(version=3, key="g", key_type=0)
        with wire.Connection(east.address) as connection:
            connection.socket.sendall(struct.pack(">i", len(versions)) + versions)
            assert connection.read_frame()[4:6] == b"\0\0"
            assert connection.ask(find).error_code == COORDINATOR_NOT_AVAILABLE
            assert connection.ask(metadata(9)).brokers[0].port == port(west.address)
            assert connection.ask(find).error_code == COORDINATOR_NOT_AVAILABLE
            with pytest.raises(ConnectionError):
                connection.ask(find)

    def test_a_client_gets_its_own_listener_and_only_the_topics_that_it_may_describe(self, sites: tuple[Site, Site]) -> None:
        east, west = sites
        with logged_in(east, "shop") as connection:
            listed = connection.ask(kafka_requests.metadata())
        assert [broker.port for broker in listed.brokers] == [port(west.sasl_address)]
        assert [topic.name for topic in listed.topics] == ["orders"]

    def test_another_user_with_the_same_client_id_and_host_is_not_redirected(self, sites: tuple[Site, Site]) -> None:
        with logged_in(sites[0], "operator") as connection, pytest.raises(ConnectionError):
            connection.ask(metadata(9))

    @pytest.mark.parametrize("version", [1, 8, 9, 13])
    def test_the_list_of_brokers_alone_is_not_redirected(self, sites: tuple[Site, Site], version: int) -> None:
        assert wire.send(sites[0].address, MetadataRequest(version=version, topics=[])) is None

    def test_metadata_behind_refused_records_is_answered_and_only_the_next_records_end_the_connection(self, sites: tuple[Site, Site]) -> None:
        east, west = sites
        produce = kafka_requests.produce("orders", {0: kafka_requests.batch([(b"key", b"value")])})
        with wire.Connection(east.address) as connection:
            requests = [produce, produce, metadata(9)]
            connection.socket.sendall(b"".join(map(wire.frame, requests)))
            *refused, named = (request.header.get_response_class().decode(connection.read_frame(), header=True) for request in requests)
            assert [response.responses[0].partition_responses[0].error_code for response in refused] == [NOT_LEADER] * 2
            assert named.brokers[0].port == port(west.address)
            assert connection.ask(metadata(9)).brokers[0].port == port(west.address)
            with pytest.raises(ConnectionError):
                connection.ask(produce)
        assert west.read("orders") == []

    def test_a_consumer_is_told_that_neither_its_leader_nor_its_coordinator_is_here(self, sites: tuple[Site, Site]) -> None:
        east, _ = sites
        fetched = FetchRequest.FetchTopic(topic="orders", partitions=[FetchRequest.FetchTopic.FetchPartition(partition=0)])
        opening, sessionless = (wire.send(east.address, FetchRequest(version=11, session_epoch=epoch, topics=[fetched])) for epoch in (0, -1))
        assert opening.responses[0].partitions[0].error_code == NOT_LEADER
        # KafkaJS has no session, and would join its group once for each error.
        assert (sessionless.error_code, sessionless.responses) == (0, [])
        assert wire.send(east.address, HeartbeatRequest(version=3, group_id="g", member_id="m")).error_code == NOT_COORDINATOR
        topic = OffsetCommitRequest.OffsetCommitRequestTopic
        offsets = topic(name="orders", partitions=[topic.OffsetCommitRequestPartition(partition_index=0)])
        response = wire.send(east.address, OffsetCommitRequest(version=5, group_id="g", topics=[offsets]))
        assert response.topics[0].partitions[0].error_code == NOT_COORDINATOR

    @pytest.mark.parametrize("client_id", ["tool", "system-test"], ids=["its own client id", "the id of a moved client"])
    def test_a_tool_that_connects_later_does_not_reach_the_new_primary(self, sites: tuple[Site, Site], client_id: str) -> None:
        east, west = sites
        tool = AdminClient(east.client() | {"client.id": client_id})
        with pytest.raises(KafkaException):
            tool.delete_topics(["salaries"], request_timeout=2)["salaries"].result()
        assert "salaries" in west.topics()


@pytest.mark.parametrize(("session_epoch", "errors"), [(0, [NOT_LEADER]), (-1, [])], ids=["with a session", "without"])
def test_a_fetch_that_waits_for_records_is_refused_instead_of_dropped(session_epoch: int, errors: list[int]) -> None:
    with Site() as east, Site() as west:
        east.create("orders")
        west.link(east)
        topic = FetchRequest.FetchTopic(topic="orders", partitions=[FetchRequest.FetchTopic.FetchPartition(partition=0)])
        fetch = FetchRequest(version=11, replica_id=-1, max_wait_ms=600_000, min_bytes=1, session_epoch=session_epoch, topics=[topic])
        with wire.Connection(east.address) as connection:
            connection.socket.sendall(wire.frame(fetch))
            peer = ["--peer-bootstrap-server", east.address, "--reverse-servers", west.address]
            west.mirror("reverse", *peer, "--move-clients", "--client-timeout", 0, succeeds=None)
            response = fetch.header.get_response_class().decode(connection.read_frame(), header=True)
        assert [topic.partitions[0].error_code for topic in response.responses] == errors


def test_a_tool_that_was_connected_stays_with_the_old_primary() -> None:
    with Site() as east, Site() as west:
        tool = AdminClient(east.client() | {"client.id": "tool"})
        tool.create_topics([NewTopic("orders", 1, 1)])["orders"].result()
        west.link(east)
        peer = ["--peer-bootstrap-server", east.address, "--reverse-servers", west.address]
        assert "now runs on the peer" in west.mirror("reverse", *peer, "--move-clients", "--client-timeout", 0, succeeds=None)
        with pytest.raises(KafkaException):
            tool.list_topics(timeout=2)
        with pytest.raises(KafkaException):
            tool.delete_topics(["orders"], request_timeout=2)["orders"].result()
        assert "orders" in west.topics()


def test_a_producer_without_acknowledgements_is_reset_instead_of_held() -> None:
    with Site() as east:
        east.create("orders")
        with wire.Connection(east.address) as connection:
            connection.socket.sendall(wire.frame(kafka_requests.produce("orders", {0: kafka_requests.batch([(b"key", b"value")])}, acks=0)))
            connection.ask(metadata(9))
            east.ottla("configs", "alter", "--cluster", "--set", f"{KEY}=until-promoted")
            with pytest.raises(ConnectionResetError):
                connection.read_frame()
        with wire.Connection(east.address) as connection, pytest.raises(ConnectionResetError):
            connection.ask(ApiVersionsRequest(version=0))
        east.ottla("configs", "alter", "--cluster", "--delete", KEY)
        assert len(east.read("orders")) == 1


def test_a_switchover_does_not_depend_on_the_clients_of_an_earlier_attempt() -> None:
    with Site(users=["shop"]) as east, Site(users=["shop"]) as west:
        east.create("orders")
        west.link(east)
        with logged_in(east, "shop") as gone:
            gone.ask(metadata(9))
            east.ottla("configs", "alter", "--cluster", "--set", f"{KEY}=until-promoted")
        east.ottla("configs", "alter", "--cluster", "--delete", KEY)
        with wire.Connection(east.address) as connection:
            connection.socket.sendall(wire.frame(kafka_requests.produce("orders", {0: kafka_requests.batch([(b"key", b"value")])}, acks=0)))
            connection.ask(metadata(9))
            east.ottla("configs", "alter", "--cluster", "--set", f"{KEY}=until-promoted")
            with pytest.raises(ConnectionResetError):
                connection.read_frame()
        east.ottla("configs", "alter", "--cluster", "--delete", KEY)
        assert len(east.read("orders")) == 1

        with connected(east):
            west.turn("reverse", east, "--move-clients")
        assert [broker.port for broker in wire.send(east.address, metadata(9)).brokers] == [port(west.address)]
        with logged_in(east, "shop") as tool, pytest.raises(ConnectionError):
            tool.ask(metadata(9))


def test_a_listener_without_a_counterpart_is_named_and_closes_its_connections() -> None:
    with Site() as east, Site() as west:
        west.stop()
        west.settings["listeners"] = west.settings["listeners"].replace("PLAINTEXT://", "OTHER://")
        west.settings["listener.security.protocol.map"] += ",OTHER:PLAINTEXT"
        west.write_properties(west.config.stem, west.settings)
        west.start()
        east.create("orders")
        west.link(east)
        with connected(east):
            assert "listener PLAINTEXT: the new primary has no client listener" in west.turn("reverse", east, "--move-clients")
        assert wire.send(east.address, metadata(9)) is None
