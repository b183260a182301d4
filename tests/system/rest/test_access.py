"""Logins, ACLs, quotas, the checks against web pages, and the key that turns the API off."""

import json

from rest.client import RestClient
from support.waiting import wait_for

RECORDS = {"records": [{"value": 1}]}


def wait_for_code(client, code, *request):
    """Waits until every broker responds with this error code, or without one."""
    wait_for("the error code", lambda: all(client.error(*request) == code for _ in client.addresses))


def test_each_request_has_its_callers_permissions(cluster, rest, command, topic):
    assert RestClient(cluster.bootstrap).send("GET", "/topics").status_code == 401
    alice = RestClient(cluster.bootstrap, "alice")
    assert alice.call("GET", "/topics") == []
    for request in [("GET", f"/topics/{topic}"), ("GET", "/topics/missing"), ("POST", f"/topics/{topic}", RECORDS), ("POST", "/consumers/g")]:
        assert alice.error(*request) == 40301
    command(f"acls add --principal User:alice --operation read --group {topic}")
    command(f"acls add --principal User:alice --operation read --operation write --topic {topic}")
    wait_for_code(alice, None, "POST", f"/topics/{topic}", RECORDS)
    assert alice.call("GET", f"/topics/{topic}")["configs"] == {}
    foreign_subject = json.dumps({"value": {"type": "AVRO", "subject": "other-value", "schema": '"int"', "data": 1}})
    assert alice.call("POST", f"/v3/clusters/any/topics/{topic}/records", foreign_subject)["error_code"] == 40301
    instance = alice.subscribe(topic)
    assert alice.values(instance, "max_bytes=1") == [1]
    assert [rest.error("GET", f"{instance}/records") for _ in rest.addresses] == [40403, 40403]
    command(f"acls add --principal User:alice --operation read --topic {topic} --deny")
    wait_for_code(alice, 40301, "GET", f"{instance}/records?timeout=0")


def test_a_consumer_over_its_quota_gets_no_records(cluster, rest, command, topic):
    command("quotas set --user throttled consumer_byte_rate=1")
    client = RestClient(cluster.bootstrap, "throttled")
    instance = client.subscribe(topic)
    rest.produce(topic, ["x" * 1000] * 100)
    assert client.values(instance, "max_bytes=1")
    wait_for("a throttled poll", lambda: client.call("GET", f"{instance}/records?timeout=50&max_bytes=1") == [])
    command("quotas remove --user throttled")
    assert client.values(instance)


def test_pages_of_other_sites_are_refused(rest, topic):
    browser = {"User-Agent": "Mozilla/5.0", "Accept-Language": "en"}
    assert rest.error("POST", f"/topics/{topic}", RECORDS, headers={"Origin": "http://pages.example"}) == 40301
    assert rest.error("POST", f"/topics/{topic}", RECORDS, headers={"Content-Type": "text/plain"}) == 415
    assert rest.error("GET", "/topics", headers={**browser, "Host": "pages.example"}) == 40301
    assert rest.error("GET", f"{rest.subscribe(topic)}/records", headers=browser) == 40301
    node_behind_proxy = {"Host": "rest.example", "X-Forwarded-Proto": "https", "Accept-Language": "*", "Sec-Fetch-Mode": "cors"}
    assert topic in rest.call("GET", "/topics", headers=node_behind_proxy)
    created = rest.call("POST", "/consumers/g", {"name": "n"}, headers=node_behind_proxy)
    assert created["base_uri"] == "https://rest.example/consumers/g/instances/n"


def test_the_key_turns_the_api_off_and_on(rest, command):
    for value, code in [("false", 404), ("true", None)]:
        command(f"configs alter --cluster --set ottla.rest.proxy.enable={value}")
        wait_for_code(rest, code, "GET", "/topics")
