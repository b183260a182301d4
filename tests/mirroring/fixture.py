"""Clusters of one node, and the mirror link `dr` between them. OTTLA_BIN names the binary, and KEEP=1 keeps the files."""

import contextlib
import json
import logging
import os
import random
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import unittest
import urllib.request
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, Self

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

TIMEOUT = 120
LOGIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
# With this setting, a broker keeps leading while its controller is stopped.
LONG_SESSION = {"broker.session.timeout.ms": TIMEOUT * 1000}
CLIENT_LOG = logging.getLogger("librdkafka")
CLIENT_LOG.disabled = True


def wait_for(description: str, condition: Callable[[], Any]) -> Any:
    """Returns the condition's first true value. A client's error counts as false."""
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        with contextlib.suppress(KafkaException, OSError):
            if value := condition():
                return value
        time.sleep(0.3)
    raise AssertionError(f"timed out waiting for {description}")


def values(prefix: str, count: int) -> list[str]:
    return [f"{prefix}{number}" for number in range(count)]


class Site:
    """An Ottla cluster, which `with` starts and removes. Every topic has one partition.

    With `users`, it enforces ACLs on a second listener, where a user's password is its name. The first listener has all rights.
    """

    def __init__(self, settings: dict[str, Any] | None = None, users: Iterable[str] = ()) -> None:
        self.root = Path(tempfile.mkdtemp(prefix="ottla-mirroring-"))
        self.data, self.config = self.root / "data", self.root / "server.properties"
        self.process: subprocess.Popen[bytes] | None = None
        self._reservations = contextlib.ExitStack()
        self.address, self.sasl_address, internal, controller = (self._reserve_address() for _ in range(4))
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

    def _reserve_address(self) -> str:
        """A bound socket that does not listen keeps other tests off the port, also while the node restarts."""
        reservation = self._reservations.enter_context(socket.socket())
        while not reservation.getsockname()[1]:
            with contextlib.suppress(OSError):
                reservation.bind(("127.0.0.1", random.SystemRandom().randrange(5000, 9000)))
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        return f"127.0.0.1:{reservation.getsockname()[1]}"

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as cleanup:
            cleanup.push(self)
            self.config.write_text("".join(f"{key}={value}\n" for key, value in self.settings.items()))
            self.format(self.ottla("random-cluster-id").strip())
            self.start()
            cleanup.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop(signal.SIGKILL)
        self._reservations.close()
        if os.environ.get("KEEP"):
            print(f"the files are in {self.root}")
        else:
            shutil.rmtree(self.root)

    def format(self, cluster_id: str) -> None:
        self.ottla("format", f"--cluster-id={cluster_id}", "--config", self.config)

    def server_command(self) -> list[Any]:
        return [os.environ["OTTLA_BIN"], "server", "--config", self.config]

    def is_ready(self) -> bool:
        with urllib.request.urlopen(f"http://{self.address}/readyz", timeout=10):
            return True

    def start(self) -> None:
        with open(self.root / "server.out", "ab") as output:
            self.process = process = subprocess.Popen(self.server_command(), stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        wait_for("the node to start", lambda: process.poll() is not None or self.is_ready())
        assert process.poll() is None, (self.root / "server.out").read_text()
        self.admin = AdminClient(self.client())

    def stop(self, signal_number: int = signal.SIGTERM) -> None:
        if self.process:
            self.process.send_signal(signal_number)
            self.process.wait(TIMEOUT)

    def ottla(self, *arguments: Any, succeeds: bool | None = True) -> str:
        """Runs a command against this cluster, and returns all of its output. `succeeds=None` accepts any exit code."""
        command = [os.environ["OTTLA_BIN"], *map(str, arguments)]
        environment = os.environ | {"OTTLA_BOOTSTRAP_SERVER": self.address}
        result = subprocess.run(command, env=environment, input="", capture_output=True, text=True, timeout=TIMEOUT, check=False)
        assert succeeds in (None, result.returncode == 0), f"{command} exited with {result.returncode}: {result.stdout}{result.stderr}"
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
        wait_for(f"topic {topic}", lambda: topic in self.topics())

    def delete(self, topic: str) -> None:
        self.admin.delete_topics([topic])[topic].result()
        wait_for(f"the deletion of {topic}", lambda: topic not in self.topics())

    def overrides(self, topic: str) -> dict[str, str]:
        (described,) = self.admin.describe_configs([ConfigResource("topic", topic)]).values()
        return {key: entry.value for key, entry in described.result().items() if entry.source == 1}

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

    def link(self, source: "Site", *options: Any) -> None:
        self.mirror("create", "--source-servers", source.address, *options)
        self.mirror("status", "--wait-for-lag", 0)

    def wait_for_status(self, text: str) -> None:
        wait_for(f"a status with {text!r}", lambda: text in self.mirror("status", succeeds=None))

    def pause(self) -> None:
        self.mirror("pause")
        wait_for("the fetchers to stop", lambda: json.loads(self.ottla("mirror", "list", "--output", "json"))[0]["lag"] is None)

    def turn(self, command: str, peer: "Site", *options: Any) -> str:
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


class MirrorTest(unittest.TestCase):
    def site(self, settings: dict[str, Any] | None = None, users: Iterable[str] = ()) -> Site:
        return self.enterContext(Site(settings, users))
