"""No record is skipped when a broker dies, whether it coordinates the group or only forwards a response."""

import itertools
import json
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack

import java_tools
import pytest
import requests
from confluent_kafka.admin import AdminClient

from rest.client import RestClient
from support.cluster import Cluster
from support.waiting import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.kafka]

NAME = "orders"
# Without a master process, nginx keeps its user, but as root it still looks up the configured one.
NGINX = """
user root; daemon off; master_process off; pid nginx.pid; events {}
http {
    access_log off;
    client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
    upstream brokers { %s }
    server { listen %s; location / { proxy_pass http://brokers; proxy_set_header Host $http_host; } }
}
"""


@pytest.fixture
def cluster():
    with Cluster(settings={"offsets.topic.num.partitions": 3}) as cluster:
        cluster.ottla("topics", "create", NAME, "-p", "6", "-r", "3")
        yield cluster


def describe_group(cluster):
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    return admin.describe_consumer_groups([NAME])[NAME].result()


def test_a_response_that_died_with_its_broker_is_returned_again(cluster):
    rest = RestClient(cluster.bootstrap)
    rest.produce(NAME, [1, 2])
    instance = rest.subscribe(NAME)
    coordinator = describe_group(cluster).coordinator.id
    forwarder = coordinator % 3 + 1
    assert RestClient(rest.addresses[forwarder - 1]).values(instance) == [1, 2]
    cluster.kill(forwarder)
    assert RestClient(rest.addresses[coordinator - 1]).values(instance) == [1, 2]


def test_a_write_without_enough_replicas_is_retriable(cluster):
    cluster.kill(2)
    cluster.kill(3)
    response = RestClient(cluster.bootstrap).send("POST", f"/topics/{NAME}", {"records": [{"value": 1}]})
    assert (response.status_code, response.json()["offsets"][0]["error_code"]) == (503, 2)


def retried(rest, *request):
    """Repeats a request until its status is below 500."""

    def attempt():
        try:
            response = rest.send(*request)
        except requests.RequestException:
            return None
        return [response] if response.status_code < 500 else None

    return wait_for("a status below 500", attempt)[0]


def test_a_manual_instance_keeps_its_latest_start_when_the_coordinator_dies(cluster):
    rest, numbers = RestClient(cluster.bootstrap), itertools.count()
    rest.produce(NAME, ["old"])
    settings = {"name": "reader", "format": "json", "auto.offset.reset": "latest", "auto.commit.enable": False}
    instance = rest.subscribe(NAME, settings)
    first = wait_for("a new record", lambda: rest.produce(NAME, [next(numbers)]) and rest.call("GET", f"{instance}/records"))[0]
    cluster.kill(describe_group(cluster).coordinator.id)
    retried(rest, "POST", f"/consumers/{NAME}", settings).raise_for_status()
    retried(rest, "POST", f"{instance}/subscription", {"topics": [NAME]}).raise_for_status()
    assert retried(rest, "GET", f"{instance}/records?timeout=60000").json()[:1] == [first]


def test_a_frozen_leader_delays_no_poll_for_long(cluster):
    rest = RestClient(cluster.bootstrap)
    for partition in range(6):
        rest.produce(NAME, [partition], partition)
    instance, values = rest.subscribe(NAME, {"auto.commit.enable": False}), []
    wait_for("a record of each partition", lambda: values.extend(rest.values(instance)) or len(values) == 6)
    coordinator = describe_group(cluster).coordinator.id
    rest, frozen = RestClient(rest.addresses[coordinator - 1]), coordinator % 3 + 1
    assert frozen in {partition["leader"] for partition in rest.call("GET", f"/topics/{NAME}/partitions")}
    assert rest.call("GET", f"{instance}/records?timeout=0") == []
    cluster.processes[frozen].send_signal(signal.SIGSTOP)
    try:
        response = rest.send("GET", f"{instance}/records?timeout=100")
    finally:
        cluster.processes[frozen].send_signal(signal.SIGCONT)
    assert response.json() == []
    # A round gives up on a leader after five seconds if the request has the time.
    assert response.elapsed.total_seconds() < 4


def remote_partition(cluster, rest, topic):
    """A client of the group's coordinator, a partition that another broker leads, and that broker."""
    coordinator = describe_group(cluster).coordinator.id
    rest = RestClient(rest.addresses[coordinator - 1])
    found = next(found for found in rest.call("GET", f"/topics/{topic}/partitions") if found["leader"] != coordinator)
    return rest, found["partition"], found["leader"]


def test_a_leader_that_is_always_slow_is_read_in_the_end(cluster):
    rest = RestClient(cluster.bootstrap)
    instance = rest.subscribe(NAME)
    wait_for("the assignment", lambda: rest.call("GET", f"{instance}/assignments")["partitions"])
    rest, partition, leader = remote_partition(cluster, rest, NAME)
    assert rest.call("GET", f"{instance}/records?timeout=0") == []
    rest.produce(NAME, ["slow"], partition)

    def poll_while_the_leader_stalls():
        with ThreadPoolExecutor(1) as threads:
            cluster.processes[leader].send_signal(signal.SIGSTOP)
            try:
                request = threads.submit(rest.call, "GET", f"{instance}/records?timeout=0")
                # The leader's delay, which is longer than the first grace.
                wait([request], 1.5)
            finally:
                cluster.processes[leader].send_signal(signal.SIGCONT)
            return [record["value"] for record in request.result()]

    assert ["slow"] in (poll_while_the_leader_stalls() for _ in range(5))


def test_a_start_that_is_found_late_does_not_replace_a_manual_commit(cluster):
    rest, topic = RestClient(cluster.bootstrap), "single"
    cluster.ottla("topics", "create", topic, "-p", "3", "-r", "1")
    instance = rest.subscribe(NAME, {"auto.offset.reset": "latest", "auto.commit.enable": False})
    rest, partition, leader = remote_partition(cluster, rest, topic)
    rest.call("DELETE", f"{instance}/subscription")
    rest.produce(topic, range(5), partition)
    wanted = {"topic": topic, "partition": partition}
    cluster.kill(leader)
    wait_for("the loss of the leader", lambda: rest.call("GET", f"/topics/{topic}/partitions/{partition}")["leader"] != leader)
    rest.call("POST", f"{instance}/assignments", {"partitions": [wanted]})
    retried(rest, "POST", f"{instance}/offsets", {"offsets": [{**wanted, "offset": 1}]}).raise_for_status()
    cluster.resume()
    write = ("POST", f"/topics/{topic}/partitions/{partition}", {"records": [{"value": "new"}]})
    wait_for("a new record", lambda: retried(rest, *write) and rest.call("GET", f"{instance}/records"))
    assert [found["offset"] for found in rest.call("GET", f"{instance}/offsets", {"partitions": [wanted]})["offsets"]] == [2]


def produce(rest, written, stop):
    while not stop.wait(0.05):
        values = range(len(written), len(written) + 30)
        retried(rest, "POST", f"/topics/{NAME}", {"records": [{"key": value, "value": value} for value in values]}).raise_for_status()
        written.extend(values)


def consume(rest, name, values, stop):
    instance = f"/consumers/{NAME}/instances/{name}"
    while not stop.is_set():
        response = retried(rest, "GET", f"{instance}/records")
        if response.ok:
            values.extend(record["value"] for record in response.json())
            if name == "manual":
                retried(rest, "POST", f"{instance}/offsets")
            continue
        assert response.json()["error_code"] == 40403, response.text
        settings = {"name": name, "format": "json", "auto.offset.reset": "earliest", "auto.commit.enable": name != "manual"}
        retried(rest, "POST", f"/consumers/{NAME}", settings)
        retried(rest, "POST", f"{instance}/subscription", {"topics": [NAME]})


def read_java(process, values):
    for line in process.stdout:
        if '"record_data"' in line:
            values.append(int(json.loads(line)["value"]))


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_two_instances_behind_nginx_share_a_group_with_java(cluster, tmp_path, protocol):
    address = f"127.0.0.1:{cluster.reserve_port()}"
    (tmp_path / "nginx.conf").write_text(NGINX % (" ".join(f"server {broker};" for broker in cluster.bootstrap.split(",")), address))
    rest, written, read = RestClient(address), [], {"automatic": [], "manual": [], "java": []}
    stop_producing, stop = threading.Event(), threading.Event()
    with ThreadPoolExecutor(4) as threads, ExitStack() as cleanup:
        nginx = subprocess.Popen(["nginx", "-p", tmp_path, "-c", "nginx.conf", "-e", "error.log"])
        cleanup.callback(nginx.terminate)
        options = ["--bootstrap-server", cluster.bootstrap, "--topic", NAME, "--group-id", NAME, "--group-protocol", protocol, "--verbose"]
        java = subprocess.Popen(java_tools.command("kafka-verifiable-consumer", *options), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        for end in (java.kill, stop.set, stop_producing.set):
            cleanup.callback(end)
        threads.submit(read_java, java, read["java"])
        producer = threads.submit(produce, rest, written, stop_producing)
        consumers = [threads.submit(consume, rest, name, read[name], stop) for name in ("automatic", "manual")]

        def wait_until_all_consume():
            newest = len(written) + 300
            wait_for("new records for every member", lambda: all(max(values, default=0) > newest for values in read.values()))

        wait_until_all_consume()
        for role in ("another broker", "the coordinator"):
            cluster.resume()
            coordinator, began = describe_group(cluster).coordinator.id, time.monotonic()
            cluster.kill(coordinator if role == "the coordinator" else coordinator % 3 + 1)
            wait_until_all_consume()
            print(f"\n{protocol}: killed {role}; all three read new records after {time.monotonic() - began:.1f} s", end="")
        assert len(describe_group(cluster).members) == 3
        stop_producing.set()
        producer.result()
        wait_for("every record", lambda: set(written) == set().union(*read.values()))
        stop.set()
        for consumer in consumers:
            consumer.result()
    counts = {name: len(values) for name, values in read.items()}
    print(f"\n{protocol}: {len(written)} written, none skipped, {sum(counts.values()) - len(written)} duplicates, read by {counts}")
