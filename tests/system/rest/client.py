"""An HTTP client that sends each request to the next broker, as a load balancer would."""

import itertools
from urllib.parse import urlsplit

import requests

from support.waiting import TIMEOUT

ADMIN_LOGIN = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": "secret"}


class RestClient:
    def __init__(self, bootstrap, user=None):
        self.addresses = bootstrap.split(",")
        self.turns = itertools.cycle(self.addresses)
        self.auth = user and (user, "secret")

    def send(self, method, path, body=None, embedded="json", headers=None):
        headers = {"Content-Type": f"application/vnd.kafka.{embedded}.v2+json", **(headers or {})}
        content = {"json": body} if isinstance(body, dict) else {"data": body}
        return requests.request(method, f"http://{next(self.turns)}{path}", headers=headers, auth=self.auth, timeout=TIMEOUT, **content)

    def call(self, *arguments, **options):
        response = self.send(*arguments, **options)
        assert response.ok, response.text
        return response.json() if response.content else None

    def error(self, *arguments, **options):
        """The error code of a request, or None if it succeeds."""
        response = self.send(*arguments, **options)
        if response.ok:
            return None
        code = response.json()["error_code"]
        assert str(code).startswith(str(response.status_code))
        return code

    def produce(self, topic, values, partition=0):
        return self.call("POST", f"/topics/{topic}/partitions/{partition}", {"records": [{"value": value} for value in values]})

    def subscribe(self, topic, settings=None):
        """Creates an instance in the group that has the topic's name, and returns its path."""
        created = self.call("POST", f"/consumers/{topic}", {"format": "json", "auto.offset.reset": "earliest", **(settings or {})})
        path = urlsplit(created["base_uri"]).path
        self.call("POST", f"{path}/subscription", {"topics": [topic]})
        return path

    def records(self, instance, query=""):
        return self.call("GET", f"{instance}/records?timeout=60000&{query}")

    def values(self, instance, query=""):
        return [record["value"] for record in self.records(instance, query)]

    def committed(self, instance, topic):
        found = self.call("GET", f"{instance}/offsets", {"partitions": [{"topic": topic, "partition": 0}]})
        return [offset["offset"] for offset in found["offsets"]]
