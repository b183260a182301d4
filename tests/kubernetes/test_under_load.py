"""A release of the previous chart is upgraded, secured and scaled while producers write."""

import os

import readme
from commands import ROOT, run, until
from load import Load
from release import Release, secret

UPGRADE, INTERNAL_TLS = readme.script("Upgrades and restarts"), readme.script("Between nodes")
BOTH_PROTOCOLS, CLIENT_FILE = readme.values("Secure a running cluster"), readme.script("TLS, logins and ACLs", 1)
FIVE_BROKERS = readme.values("Scaling")


def install_previous_chart(release: Release) -> None:
    chart, tree = release.folder / "previous.tgz", f"{os.environ['LAST_RELEASE']}:deploy/helm"
    run("git", "config", "--global", "safe.directory", ROOT)
    run("git", "archive", "--output", chart, tree, cwd=ROOT)
    address = f"kafka-broker-{{id}}.{release.domain}:9094"
    release.set({"clusterId": "previous", "brokers": {"advertisedAddress": address}})
    release.helm("install", "--set=image.tag=released", chart=chart)


def test_no_record_is_lost_from_the_previous_chart_to_a_secured_cluster(release: Release) -> None:
    install_previous_chart(release)
    for topic in ("plain", "secured"):
        release.ottla(f"topics create {topic} --partitions 6")
    with Load("plain", {"bootstrap.servers": f"{release.host}:9092"}) as plain:
        release.shell(UPGRADE)
        plain.report("upgrade to this chart")
        release.upgrade(BOTH_PROTOCOLS)
        plain.report("turn on TLS and SASL")

    release.shell(CLIENT_FILE)
    release.connect(9096)
    login = {
        "bootstrap.servers": f"{release.host}:9096",
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": f"{release.folder}/ca.crt",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "admin",
        "sasl.password": secret("kafka-admin", "password"),
    }
    with Load("secured", login) as secured:
        release.set({"extraProtocols": [], "acls": {"enabled": True}, "image": {"tag": "2"}})
        release.shell(INTERNAL_TLS)
        secured.report("close the plaintext port, and turn on ACLs and TLS between nodes")

        before, old = release.ready(), secret("kafka-server-tls", "tls.crt")
        run("kubectl", "delete", "secret", "kafka-server-tls")
        release.upgrade()
        renewed = secret("kafka-server-tls", "tls.crt")
        assert renewed != old
        until("the brokers present the new certificate", lambda: release.presents(renewed, 9096))
        secured.report("renew the certificate")

        release.upgrade(FIVE_BROKERS)
        release.ottla("partitions reassign --topic secured --partition 0 --to 4,5,1")
        until("the new brokers are in sync", lambda: {4, 5} < set(release.rows("topics describe secured")[0]["isr"]))
        secured.report("scale to 5")
        release.upgrade({"brokers": {"count": 3}})
        secured.report("scale to 3")

    assert list(release.replicas()) == [1, 2, 3]
    until("only the added brokers have stopped", lambda: release.ready() == before)
    assert release.read("plain") == list(range(plain.sent))
    assert release.read("secured") == list(range(secured.sent))
    release.assert_healthy()
    print(f"\nall {plain.sent + secured.sent} records were read once")


def test_a_rollback_to_the_previous_chart_loses_no_record(release: Release) -> None:
    install_previous_chart(release)
    release.ottla("topics create orders --partitions 6")
    release.upgrade({"minReadySeconds": 0})
    with Load("orders", {"bootstrap.servers": f"{release.host}:9092"}) as load:
        run("helm", "rollback", "kafka", "--wait")
        load.report("roll back")
    assert release.read("orders") == list(range(load.sent))
