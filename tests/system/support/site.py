"""Clusters of one node with librdkafka clients, and the mirror link `dr` between them."""

import contextlib
import json
import logging
import signal
import socket
import subprocess
import unittest
import urllib.request
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from support.java import JAVA
from support.launcher import Launcher, http_get
from support.waiting import TIMEOUT, wait_for

LOGIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
# With this setting, a broker keeps leading while its controller is stopped.
LONG_SESSION = {"broker.session.timeout.ms": 120_000}
CLIENT_LOG = logging.getLogger("librdkafka")
CLIENT_LOG.disabled = True


def retry_until(description: str, condition: Callable[[], Any]) -> Any:
    """Like `wait_for`, but a client's error counts as false."""
    return wait_for(description, condition, retry=(KafkaException, OSError))


def values(prefix: str, count: int) -> list[str]:
    return [f"{prefix}{number}" for number in range(count)]


class Site(Launcher):
    """An Ottla cluster, which `with` starts and removes. Every topic has one partition.

    With `users`, it enforces ACLs on a second listener, where a user's password is its name. The first listener has all rights.
    """

    def __init__(self, settings: dict[str, Any] | None = None, users: Iterable[str] = ()) -> None:
        super().__init__()
        self.data, self.config = self.root / "data", self.root / "server.properties"
        self.address, self.sasl_address, internal, controller = (f"127.0.0.1:{self.reserve_port()}" for _ in range(4))
        self.settings = {
            "node.id": 1,
            "process.roles": "broker,controller",
            "log.dirs": self.data,
            "listeners": f"PLAINTEXT://{self.address},INTERNAL://{internal},CONTROLLER://{controller}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT",
            "inter.broker.listener.name": "INTERNAL",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@{controller}",
            "auto.create.topics.enable": "false",
            "group.initial.rebalance.delay.ms": 0,
            "log.cleaner.backoff.ms": 300,
            "transaction.state.log.min.isr": 1,
        }
        for topic in ("offsets.topic", "transaction.state.log"):
            self.settings |= {f"{topic}.num.partitions": 1, f"{topic}.replication.factor": 1}
        if passwords := " ".join(f'user_{user}="{user}"' for user in users):
            self.settings |= {
                "listeners": f"{self.settings['listeners']},SASL://{self.sasl_address}",
                "sasl.enabled.mechanisms": "PLAIN",
                "listener.name.sasl.plain.sasl.jaas.config": f"{LOGIN_MODULE} {passwords};",
                "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "super.users": "User:ANONYMOUS",
            }
        self.settings |= settings or {}

    def launch(self) -> None:
        self.write_properties(self.config.stem, self.settings)
        self.format(self.ottla("random-cluster-id").strip())
        self.start()

    def format(self, cluster_id: str) -> None:
        self.ottla("format", f"--cluster-id={cluster_id}", "--config", self.config)

    def is_ready(self) -> bool:
        return http_get(self.address, "/readyz") is not None

    def start(self) -> None:
        node = self.settings["node.id"]
        self.spawn(node, self.config)
        retry_until("the node to start", lambda: not self.is_running(node) or self.is_ready())
        assert self.is_running(node), self.log(node)
        self.admin = AdminClient(self.client())

    def stop(self, signal_number: int = signal.SIGTERM) -> None:
        self.kill(*self.processes, signal_number=signal_number)

    def ottla(self, *arguments: Any, succeeds: bool | None = True) -> str:
        """Runs a command against this cluster, and returns all of its output. `succeeds=None` accepts any exit code."""
        result = self.run(arguments, self.address)
        assert succeeds in (None, result.returncode == 0), f"{result.args} exited with {result.returncode}: {result.stdout}{result.stderr}"
        return result.stdout + result.stderr

    def client(self, user: str | None = None) -> dict[str, Any]:
        """The settings of a librdkafka client."""
        if not user:
            return {"bootstrap.servers": self.address, "logger": CLIENT_LOG}
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": user, "sasl.password": user}
        return {"bootstrap.servers": self.sasl_address, "logger": CLIENT_LOG, **login}

    def client_file(self, user: str | None = None) -> Path:
        lines = [f"bootstrap.servers={self.sasl_address if user else self.address}"]
        if user:
            lines += ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN"]
            lines += [f'sasl.jaas.config={LOGIN_MODULE} username="{user}" password="{user}";']
        path = self.root / f"client-{user}.properties"
        path.write_text("\n".join(lines))
        return path

    def topics(self) -> set[str]:
        return set(self.admin.list_topics(timeout=TIMEOUT).topics)

    def create(self, topic: str, configs: dict[str, Any] | None = None) -> None:
        self.admin.create_topics([NewTopic(topic, 1, 1, config=configs or {})])[topic].result()
        retry_until(f"topic {topic}", lambda: topic in self.topics())

    def delete(self, topic: str) -> None:
        self.admin.delete_topics([topic])[topic].result()
        retry_until(f"the deletion of {topic}", lambda: topic not in self.topics())

    def configs(self, topic: str) -> dict[str, str]:
        """The effective value of each of a topic's keys."""
        (described,) = self.admin.describe_configs([ConfigResource("topic", topic)]).values()
        return {key: entry.value for key, entry in described.result().items()}

    def produce(self, topic: str, records: Iterable[str | None], key: str | None = None, batch: int = 1) -> None:
        errors: list[KafkaError | None] = []
        producer = Producer(self.client() | {"batch.num.messages": batch, "enable.idempotence": True})
        for value in records:
            producer.produce(topic, value, key, 0, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(TIMEOUT) == 0 and not any(errors), errors

    def read(self, topic: str) -> list[tuple[int, bytes | None, bytes | None]]:
        """The offset, key and value of each committed record."""
        settings = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10}
        records = []
        with contextlib.closing(Consumer(self.client() | settings)) as consumer:
            consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
            while (record := consumer.poll(TIMEOUT)) is not None and not record.error():
                records.append((record.offset(), record.key(), record.value()))
        if record is None or record.error().code() != KafkaError._PARTITION_EOF:
            raise KafkaException(f"{topic} was not read to its end")
        return records

    def registry(self, path: str, body: dict[str, Any] | None = None) -> Any:
        data = json.dumps(body).encode() if body else None
        request = urllib.request.Request(f"http://{self.address}{path}", data, {"Content-Type": "application/json"})
        with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
            return json.load(response)

    def register(self, subject: str, avro_type: str) -> int:
        return self.registry(f"/subjects/{subject}/versions", {"schema": json.dumps(avro_type)})["id"]

    def mirror(self, command: str, *options: Any, succeeds: bool | None = True) -> str:
        return self.ottla("mirror", command, "dr", *options, succeeds=succeeds)

    def link(self, source: Site, *options: Any) -> None:
        self.mirror("create", "--source-servers", source.address, *options)
        self.mirror("status", "--wait-for-lag", 0)

    def wait_for_status(self, text: str) -> None:
        retry_until(f"a status with {text!r}", lambda: text in self.mirror("status", succeeds=None))

    def pause(self) -> None:
        self.mirror("pause")
        retry_until("the fetchers to stop", lambda: json.loads(self.ottla("mirror", "list", "--output", "json"))[0]["lag"] is None)

    def turn(self, command: str, peer: Site, *options: Any) -> str:
        """Runs `failback` or `reverse`, and waits until the peer has caught up."""
        output = self.mirror(command, "--peer-bootstrap-server", peer.address, "--reverse-servers", self.address, *options)
        peer.mirror("status", "--wait-for-lag", 0)
        return output


class Controller(Site):
    """A node without the broker role."""

    def __init__(self) -> None:
        super().__init__(LONG_SESSION | {"process.roles": "controller", "node.id": 2})
        self.settings |= {"listeners": f"CONTROLLER://{self.address}", "controller.quorum.voters": f"2@{self.address}"}

    def format(self, cluster_id: str) -> None:
        self.cluster_id = cluster_id
        super().format(cluster_id)


class Broker(Site):
    """The only broker of a running controller, which can be stopped separately."""

    def __init__(self, controller: Controller) -> None:
        super().__init__(LONG_SESSION | {"process.roles": "broker", "controller.quorum.voters": controller.settings["controller.quorum.voters"]})
        self.settings["listeners"] = str(self.settings["listeners"]).partition(",CONTROLLER")[0]
        self.cluster_id = controller.cluster_id

    def format(self, _cluster_id: str) -> None:
        super().format(self.cluster_id)


class Kafka(Site):
    """Apache Kafka with the same settings."""

    def __init__(self, class_path: str, settings: dict[str, Any] | None = None, users: Iterable[str] = ()) -> None:
        super().__init__(settings, users)
        self.class_path = class_path

    def java(self, *arguments: Any) -> list[Any]:
        return [*JAVA, "-cp", self.class_path, *arguments]

    def tool(self, *arguments: Any) -> str:
        result = subprocess.run(self.java(*arguments), check=False, capture_output=True, text=True, timeout=TIMEOUT)
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    def format(self, cluster_id: str) -> None:
        self.tool("kafka.tools.StorageTool", "format", f"--cluster-id={cluster_id}", "--config", self.config)

    def server_command(self, config: Path) -> list[Any]:
        return self.java("kafka.Kafka", config)

    def is_ready(self) -> bool:
        host, port = self.address.split(":")
        with socket.create_connection((host, int(port))):
            return True


class MirrorTest(unittest.TestCase):
    def site(self, settings: dict[str, Any] | None = None, users: Iterable[str] = ()) -> Site:
        return self.enterContext(Site(settings, users))
