"""`ottla produce` follows a topic's hash and its retention for a user who may only write."""

import json

from access.team import TeamCluster

KEYS = [f"customer-{number}" for number in range(12)]
LINES = "".join(json.dumps({"key": key, "value": "v"}) + "\n" for key in KEYS)


def test_write_is_enough_to_learn_the_hash_and_the_retention() -> None:
    with TeamCluster() as cluster:
        cluster.ottla("topics", "create", "customers", "--partitions", 6)
        cluster.add_acl("User:alice", "write", "--topic", "customers")
        login, produce = cluster.password_login("alice"), ("produce", "customers", "--input", "json")
        for options in (["--partitioner", "crc32"], []):
            written = cluster.run_as(login, *produce, *options, text=LINES)
            assert written.returncode == 0, written.stderr
        places = cluster.ottla("consume", "customers", "--until", "end", "--format", "%k@%p").stdout.split()
        assert (len(places), len(set(places))) == (2 * len(KEYS), len(KEYS))

        expired = cluster.run_as(login, *produce, text=json.dumps({"value": "v", "timestamp": "2023-01-01"}))
        assert expired.returncode == 1
        assert "--allow-expired" in expired.stderr

        denied = cluster.run_as(cluster.password_login("bob"), *produce, text=LINES)
        assert "not authorized" in denied.stderr
