"""A copy of a record stays in its key's partition, whichever hash the topic's producers use."""

import json
import urllib.request

from support.cluster import Cluster
from support.waiting import TIMEOUT


def test_a_resend_follows_the_hash_of_the_topics_keys() -> None:
    with Cluster(brokers=1) as cluster:
        cluster.ottla("topics", "create", "accounts", "--partitions", "6")
        lines = "".join(f"account-{key}:value\n" for key in range(12))
        cluster.ottla("produce", "accounts", "--key-separator", ":", "--partitioner", "crc32", text=lines)
        places = cluster.ottla("consume", "accounts", "--until", "end", "--format", "%p:%o").stdout.split()
        assert len(places) == 12
        for partition, offset in (place.split(":") for place in places):
            body = json.dumps({"topic": "accounts", "partition": int(partition), "offset": offset}).encode()
            url = f"http://{cluster.bootstrap}/api/ottla.v1.Records/Resend"
            request = urllib.request.Request(url, body, {"Content-Type": "application/json", "Ottla-Console": "1"})
            with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
                assert json.load(response).get("partition", 0) == int(partition)
