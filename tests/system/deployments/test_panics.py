"""What a panic stops, and how it is reported. Some nodes run a copy of the binary in which one function panics."""

import json
import platform
import re
import shutil
from pathlib import Path
from typing import Any

import bugs
import pytest
from kafka.protocol.admin import DeleteGroupsRequest, ListGroupsRequest

from deployments.secured import PASSWORD, admin_login, key_store, secured_settings
from support import kafka_requests
from support.cluster import Cluster
from support.launcher import http_get
from support.waiting import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.skipif(platform.machine() != "x86_64", reason="the bug is x86-64 code")]

PANIC_STATUS = 101
SET_QUOTA = ("quotas", "set", "--user", "alice", "producer_byte_rate=1000000")


def restart_with_bug(cluster: Cluster, function: str, *nodes: int) -> None:
    """Later starts have the bug too, until `cluster.binary` is set again."""
    cluster.stop(*nodes)
    cluster.binary = bugs.with_panic_in(cluster.binary, function, cluster.root)
    cluster.start(*nodes)


def panic_findings(cluster: Cluster) -> list[dict[str, Any]]:
    report = json.loads(cluster.ottla("doctor", "--json", "--interval=1", check=False).stdout)
    return [found for found in report["findings"] if found["check"] == "panic"]


def wait_for_finding(cluster: Cluster, text: str) -> dict[str, Any]:
    found: list[dict[str, Any]] = wait_for(text, lambda: [one for one in panic_findings(cluster) if text in one["problem"]])
    print(found[0]["problem"])
    assert bugs.MESSAGE in found[0]["problem"]
    return found[0]


def wait_for_logged_panic(cluster: Cluster, task: str) -> None:
    logs = wait_for("a panic", lambda: [log for log in map(cluster.log, cluster.nodes) if bugs.MESSAGE in log])
    assert f'the task "{task}" panicked' in logs[0], re.findall('the task "[^"]*" panicked', logs[0])


def assert_broker_serves_after_panic(cluster: Cluster, broker: int, task: str) -> None:
    wait_for_logged_panic(cluster, task)
    wait_for_finding(cluster, f'"{task}"')
    assert all(cluster.is_running(node) for node in cluster.processes)
    cluster.create("later", [broker])
    assert cluster.produce("later", [(b"key", b"value")]) == cluster.read("later")


def supervise_until_halted(cluster: Cluster, *nodes: int) -> dict[int, list[int]]:
    """Restarts each node whenever it exits, as systemd would. Returns the exit statuses."""
    statuses: dict[int, list[int]] = {node: [] for node in nodes}

    def all_halted() -> bool:
        for node in nodes:
            if not cluster.is_running(node):
                statuses[node].append(cluster.processes[node].returncode)
                cluster.start(node)
        return all("this node has halted" in cluster.log(node) and http_get(cluster.internal_address(node), "/livez") for node in nodes)

    wait_for("the nodes to halt", all_halted)
    assert not any(http_get(cluster.internal_address(node), "/readyz") for node in nodes)
    return statuses


def start_journals(cluster: Cluster) -> None:
    """Only logs that are written together use the journal."""
    cluster.request(1, kafka_requests.create_topics(["wide"], [cluster.brokers] * 8, {}))
    request = kafka_requests.produce("wide", dict.fromkeys(range(8), kafka_requests.batch([(b"key", b"value")], None)), -1)

    def write() -> bool:
        cluster.request(1, request)
        return all(list(cluster.home(broker).glob("*.journal")) for broker in cluster.brokers)

    wait_for("the journals", write)


def test_a_metadata_record_that_panics_every_broker_halts_them_after_one_restart() -> None:
    with Cluster(brokers=2) as cluster:
        fixed = cluster.binary
        restart_with_bug(cluster, "ClusterImage::set_quota", 1, 2)
        cluster.wait_until_ready(1, 2)
        cluster.create("orders", [1, 2])
        written = cluster.produce("orders", [(b"key", b"value")])
        start_journals(cluster)

        cluster.ottla(*SET_QUOTA, check=False)
        for broker in cluster.brokers:
            assert cluster.processes[broker].wait(60) == PANIC_STATUS
            assert not (cluster.home(broker) / "clean-shutdown").exists()
            assert list(cluster.home(broker).glob("*.journal"))
        assert supervise_until_halted(cluster, 1, 2) == {1: [PANIC_STATUS], 2: [PANIC_STATUS]}
        for broker in cluster.brokers:
            finding = wait_for_finding(cluster, f"Node {broker} has halted")
            assert finding["level"] == "critical"
            assert re.search(r"ClientQuotaRecord at offset \d+", finding["problem"])

        cluster.stop(1, 2)
        cluster.binary = fixed
        cluster.resume()
        assert cluster.read("orders") == written
        assert wait_for_finding(cluster, "The node has restarted since")["level"] == "warning"


@pytest.mark.parametrize(
    ("node", "function", "task"),
    [
        (2, "MetadataImageStore::publish", "metadata applier"),
        (2, "GroupCommitQueue::run_second", "group commit"),
        (2, "LogManager::load_directory", "startup"),
        (103, "election_timer::run::{{closure}}", "election timer"),
        (103, "::runtime_loop::{{closure}}", "Raft"),
        (103, "StateMachine::apply_entry", "main"),
    ],
)
def test_a_node_that_loses_an_essential_task_twice_halts_and_the_others_serve(node: int, function: str, task: str) -> None:
    with Cluster(brokers=2, controllers=3 if node > 100 else 1) as cluster:
        cluster.create("orders", [2, 1], {"min.insync.replicas": "1"})
        restart_with_bug(cluster, function, node)
        assert supervise_until_halted(cluster, node) == {node: [PANIC_STATUS]}
        assert f'"{task}"' in wait_for_finding(cluster, f"Node {node} has halted")["problem"]
        if node == 2:
            assert cluster.state("orders").leader == 1
        cluster.create("later", [1])
        assert cluster.produce("later", [(b"key", b"value")]) == cluster.read("later")


class SecuredCluster(Cluster):
    def __init__(self) -> None:
        super().__init__(brokers=2)
        self.secured = secured_settings(self)
        self.secure = {node: f"127.0.0.1:{self.reserve_port()}" for node in self.brokers}

    def start(self, *nodes: int) -> None:
        for node in nodes:
            self.settings = self.secured | key_store(self, node)
            if node in self.brokers:
                listeners = f"PLAINTEXT://{self.address(node)},INTERNAL://{self.internal_address(node)},SECURE://{self.secure[node]}"
                self.settings["listeners"] = listeners
            super().start(node)


def test_a_halted_node_with_tls_and_logins_answers_the_doctor_without_the_panics_message() -> None:
    with SecuredCluster() as cluster:
        restart_with_bug(cluster, "MetadataImageStore::publish", 2)
        assert cluster.processes[2].wait(60) == PANIC_STATUS
        cluster.start(2)
        wait_for("the halt", lambda: "this node has halted" in cluster.log(2) and cluster.http_get(2, "/livez"))
        login = cluster.write_properties("admin", admin_login(cluster.root))
        for node in cluster.brokers:
            doctor = cluster.run(["doctor", "--interval=1", "--command-config", login], cluster.secure[node])
            report = doctor.stdout + doctor.stderr
            assert doctor.returncode != 0
            assert "has halted" in report and "metadata applier" in report, report
            assert bugs.MESSAGE not in report
        assert f'"{PASSWORD}"' not in cluster.log(2)
        cluster.stop(2)
        assert cluster.processes[2].returncode == 0


def test_a_panic_in_a_kafka_handler_closes_only_that_connection() -> None:
    with Cluster(brokers=1) as cluster:
        restart_with_bug(cluster, "handlers::list_groups::handle", 1)
        cluster.wait_until_ready(1)
        for _ in range(3):
            assert cluster.request(1, ListGroupsRequest(version=0)) is None
        cluster.create("orders", [1])
        assert cluster.produce("orders", [(b"key", b"value")]) == cluster.read("orders")
        assert "This has happened 3 times" in wait_for_finding(cluster, '"connection"')["problem"]
        assert "\nottla_process_panics_total 3\n" in cluster.http_get(1, "/metrics")
        assert cluster.log(1).count("panicked") == 1


@pytest.mark.parametrize(
    ("node", "function", "command", "task"),
    [
        (1, "calls::topics::list_topics", ("topics", "list"), "HTTP/2 request"),
        (101, "decisions::quotas::alter_client_quotas", SET_QUOTA, "controller request"),
        (101, "ClusterImage::set_quota", SET_QUOTA, "controller request"),
    ],
)
def test_a_panic_in_an_admin_request_fails_only_that_request(node: int, function: str, command: tuple[str, ...], task: str) -> None:
    with Cluster(brokers=1) as cluster:
        restart_with_bug(cluster, function, node)
        cluster.wait_until_ready(1)
        assert cluster.ottla(*command, check=False).returncode != 0
        cluster.create("orders", [1])
        assert cluster.produce("orders", [(b"key", b"value")]) == cluster.read("orders")
        assert wait_for_finding(cluster, f'"{task}"')["level"] == "warning"


def test_a_replica_that_panics_hands_over_its_leadership_and_its_broker_serves_on() -> None:
    with Cluster(brokers=2) as cluster:
        restart_with_bug(cluster, "Partition::append_now", 1)
        cluster.wait_until_ready(1)
        cluster.create("orders", [1, 2], {"min.insync.replicas": "1"})
        cluster.request(1, kafka_requests.produce("orders", {0: kafka_requests.batch([(b"key", b"first")], None)}, -1))
        cluster.wait_for_state("orders", leader=2)
        assert cluster.produce("orders", [(b"key", b"second")]) == cluster.read("orders")
        assert cluster.is_ready(1)
        wait_for_finding(cluster, "On broker 1")


def test_a_panic_over_one_followed_partition_leaves_its_broker_serving() -> None:
    with Cluster(brokers=2) as cluster:
        restart_with_bug(cluster, "Partition::append_replicated_then", 2)
        cluster.wait_until_ready(2)
        cluster.create("orders", [1, 2], {"min.insync.replicas": "1"})
        cluster.produce("orders", [(b"key", b"value")], acks=1)
        assert_broker_serves_after_panic(cluster, 2, "replica")


def test_a_panic_in_the_retention_of_one_log_leaves_its_broker_serving() -> None:
    with Cluster(brokers=1, settings={"log.retention.check.interval.ms": "3000"}) as cluster:
        cluster.create("orders", [1])
        restart_with_bug(cluster, "Log::delete_expired", 1)
        wait_for_logged_panic(cluster, "retention")
        wait_for_finding(cluster, '"retention"')
        assert cluster.is_ready(1)


def test_a_log_that_panics_when_it_is_opened_stays_offline_and_keeps_its_records() -> None:
    with Cluster(brokers=1) as cluster:
        fixed = cluster.binary
        cluster.create("orders", [1])
        written = cluster.produce("orders", [(b"key", b"value")])
        restart_with_bug(cluster, "Log::open_and_recover", 1)
        wait_for_logged_panic(cluster, "opening of a log")
        cluster.wait_until_ready(1)
        wait_for_finding(cluster, '"opening of a log"')
        cluster.stop(1)
        cluster.binary = fixed
        cluster.resume()
        assert cluster.read("orders") == written


def test_a_node_that_panics_in_every_shutdown_exits_each_time() -> None:
    with Cluster(brokers=1) as cluster:
        restart_with_bug(cluster, "LogManager::close", 1)
        for _ in range(2):
            cluster.resume()
            cluster.processes[1].terminate()
            assert cluster.processes[1].wait(20) == PANIC_STATUS


def test_a_node_halts_after_its_binary_was_removed_and_then_ends_on_sigterm() -> None:
    with Cluster(brokers=1) as cluster:
        restart_with_bug(cluster, "ClusterImage::set_quota", 1)
        cluster.wait_until_ready(1)
        # A node that cannot record its panic halts at once.
        (cluster.home(1) / "last-panics").mkdir()
        Path(cluster.binary).rename(cluster.root / "replaced")
        cluster.binary = shutil.copy(cluster.root / "replaced", cluster.binary)
        (cluster.root / "replaced").unlink()
        cluster.ottla(*SET_QUOTA, check=False)
        assert supervise_until_halted(cluster, 1) == {1: []}
        cluster.processes[1].terminate()
        assert cluster.processes[1].wait(20) == 0


@pytest.mark.parametrize(("node", "function", "task"), [(101, "Balancer::tick", "balancer"), (1, "scrub::scrub_step", "scrubber")])
def test_a_panic_in_background_work_leaves_the_node_serving(node: int, function: str, task: str) -> None:
    with Cluster(brokers=1) as cluster:
        cluster.create("first", [1])
        restart_with_bug(cluster, function, node)
        assert_broker_serves_after_panic(cluster, 1, task)


def test_a_panic_over_one_group_leaves_its_coordinator_serving_the_others() -> None:
    with Cluster(brokers=1) as cluster:
        restart_with_bug(cluster, "group::offsets::GroupOffsets::deletion", 1)
        cluster.wait_until_ready(1)
        cluster.create("orders", [1])
        commit = ("--topic", "orders", "--to-earliest", "--execute")
        cluster.ottla("groups", "reset-offsets", "first", *commit)
        assert cluster.ottla("groups", "delete", "first", check=False).returncode != 0
        wait_for_finding(cluster, '"coordinator partition"')
        cluster.ottla("groups", "reset-offsets", "second", *commit)
        assert "first" in cluster.ottla("groups", "list").stdout

        # Repeating the request must not make the coordinator load its partition again.
        for _ in range(3):
            cluster.ottla("groups", "reset-offsets", "first", *commit)
            cluster.request(1, DeleteGroupsRequest(groups_names=["first"], version=0))
        assert "\nottla_process_panics_total 1\n" in cluster.http_get(1, "/metrics")


def test_a_coordinator_that_panics_after_each_load_pauses_longer_each_time() -> None:
    with Cluster(brokers=1) as cluster:
        cluster.create("orders", [1])
        cluster.ottla("groups", "reset-offsets", "first", "--topic", "orders", "--to-earliest", "--execute")
        restart_with_bug(cluster, "group::shard::GroupShard::next_deadline", 1)
        cluster.wait_until_ready(1)
        wait_for("a long pause", lambda: "pause_ms=3200" in cluster.log(1))
        assert re.findall(r"keeps panicking.*partition=0.*pause_ms=(\d+)", cluster.log(1))[:4] == ["400", "800", "1600", "3200"]
        assert_broker_serves_after_panic(cluster, 1, "coordinator partition")


def test_a_loop_of_an_optional_feature_starts_again_after_its_panic() -> None:
    with Cluster(brokers=1) as cluster:
        restart_with_bug(cluster, "monitors::sample_activity::{{closure}}", 1)
        cluster.wait_until_ready(1)
        assert '"activity history"' in wait_for_finding(cluster, "This has happened")["problem"]
        assert "\nottla_process_recent_panics 1\n" in cluster.http_get(1, "/metrics")
