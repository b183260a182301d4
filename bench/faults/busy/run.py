"""A started cluster with its topics, its probe and its observers, and the results that the scenarios share."""

import json
import time
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import asdict

from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec  # type: ignore[attr-defined]
from confluent_kafka.cimpl import NewTopic
from support.waiting import wait_for

from .. import probe
from ..cluster import BOOTSTRAP, Cluster
from ..network import MACHINES
from ..waiting import in_background, seconds_since
from . import light_writer
from .alerts import Prometheus, http_get
from .load import Load, Plan
from .options import Options
from .volumes import Volumes

HEAVY = "heavy"
RESIGNED, DEMOTED = "resigning every leadership", "a log directory is much slower"
_KAFKAS_FLUSH_MESSAGES = str(2**63 - 1)
_RECOVERY_SECONDS = 10


class Run:
    def __init__(self, cluster: Cluster, volumes: Volumes, options: Options) -> None:
        self.cluster, self.volumes, self.options = cluster, volumes, options
        self.figures: dict[str, object] = {}
        self.goals: dict[str, bool] = {}
        # The broker that is asked for metadata. A scenario leaves it alone.
        self.witness = MACHINES[0]
        self.smallest_isr = len(MACHINES)
        self.began = time.monotonic()
        self.admin = AdminClient({"bootstrap.servers": BOOTSTRAP, "log_level": 0})
        self._prometheus: Prometheus | None = None
        self._high_watermarks: dict[int, int] = {}
        # It stays open, because the thread that samples the ISRs ends only with the process.
        self._timeline = (cluster.root / "timeline.log").open("w", buffering=1)

    def start(self, *brokers: int, assignment: list[list[int]] | None = None) -> None:
        """Without an assignment, the cluster places the heavy topic, and so may balance it."""
        self.cluster.start(*{*self.cluster.controllers, *brokers})
        probe.create_topic(self.cluster, light_writer.TOPIC)
        wait_for("the brokers", lambda: len(self.admin.list_topics(timeout=60).brokers) == len(brokers), pause=0.2)
        self._prometheus = None if self.options.kafka else Prometheus(self.cluster)
        self._partitions = len(assignment) if assignment else self.options.partitions or 24
        configs = {"min.insync.replicas": "2"}
        if self.options.flush_messages:
            configs["flush.messages"] = _KAFKAS_FLUSH_MESSAGES
        if assignment:
            topic = NewTopic(HEAVY, self._partitions, replica_assignment=assignment, config=configs)
        else:
            topic = NewTopic(HEAVY, self._partitions, len(MACHINES), config=configs)
        self.admin.create_topics([topic])[HEAVY].result()
        wait_for("the heavy topic", self.is_in_sync, pause=0.2)
        self.write_to_every_partition()
        self.probe = light_writer.LightWriter(lambda: self.witness)
        in_background(self._sample_isrs)
        if self._prometheus:
            self._prometheus.wait_until_scraping()

    def start_load(self, default_factor: float) -> Load:
        options = self.options
        rate = (options.load or default_factor) * options.capacity
        self.figures["offered_mb_s"] = rate
        plan = Plan(HEAVY, self._partitions, rate, options.record_bytes, options.producers, options.acks)
        return Load(plan, self.cluster.root)

    def begin(self) -> None:
        """Starts the period that the results cover."""
        self.began, self.smallest_isr = time.monotonic(), len(MACHINES)
        self.probe.failures.clear()
        self.note("the scenario begins")

    def note(self, text: str) -> None:
        """Adds a line to the timeline, whose times are UTC like those of Ottla's logs."""
        self._timeline.write(f"{time.strftime('%T', time.gmtime())} {text}\n")

    def partitions(self) -> list[probe.Partition]:
        topics = (probe.partitions(self.witness, topic) for topic in (HEAVY, light_writer.TOPIC))
        return [partition for topic in topics for partition in topic.values()]

    def is_in_sync(self, holds: Callable[[probe.Partition], bool] = lambda _: True) -> bool:
        """Whether every partition has three replicas, which are in sync, and meets the condition."""
        partitions = self.partitions()
        return len(partitions) == self._partitions + len(probe.PARTITIONS) and all(
            len(each.replicas) == len(each.isr) == len(MACHINES) and holds(each) for each in partitions
        )

    def is_ready(self, broker: int) -> bool:
        """Kafka has no readiness check, so its operators wait until no partition is under-replicated."""
        if self.options.kafka:
            return self.is_in_sync()
        return http_get(self.cluster.http_address(broker), "/readyz") is not None

    def wait(self, what: str, holds: Callable[[], object]) -> bool:
        """Waits for the end of an operation, which is a goal. Raises ChildProcessError if a node ends by itself."""
        try:
            wait_for(what, lambda: self.cluster.brokers() and holds(), self.options.timeout, pause=0.2)
            self.goals[what] = True
        except TimeoutError:
            self.goals[what] = False
        self.note(f"{what}: {self.goals[what]}")
        return self.goals[what]

    def write_to_every_partition(self) -> None:
        """Returns when each partition of the heavy topic has acknowledged a record."""
        remaining = set(range(self._partitions))

        def has_written() -> bool:
            known = probe.partitions(self.witness, HEAVY)
            for leader in self.cluster.brokers():
                if led := [index for index in remaining if index in known and known[index].leader == leader]:
                    codes = probe.produce(leader, HEAVY, led)
                    remaining.difference_update(index for index, code in codes.items() if code == 0)
            return not remaining

        wait_for("a write to every partition", has_written, self.options.timeout)

    def committed_bytes(self) -> int:
        """The values below the heavy topic's high watermarks. A partition that does not respond keeps its last one."""
        wanted = {TopicPartition(HEAVY, index): OffsetSpec.latest() for index in range(self._partitions)}
        for partition, response in self.admin.list_offsets(wanted, request_timeout=2).items():
            with suppress(KafkaException):
                known = self._high_watermarks.get(partition.partition, 0)
                self._high_watermarks[partition.partition] = max(known, response.result().offset)
        return sum(self._high_watermarks.values()) * self.options.record_bytes

    def sample_latency(self, name: str) -> float:
        """Waits for one period, and returns the probe's p99 in it."""
        began = time.monotonic()
        time.sleep(self.options.sample)
        self.figures[f"probe_p50_{name}_ms"] = self.probe.latency_ms(began, 50)
        self.figures[f"probe_p99_{name}_ms"] = p99 = self.probe.latency_ms(began, 99)
        return p99

    def check_recovery(self, p99_before: float) -> None:
        time.sleep(_RECOVERY_SECONDS)
        self.goals["the p99 is within twice its earlier value"] = self.sample_latency("after") <= 2 * p99_before

    def check_probe(self, gap_limit: float) -> None:
        self.figures["probe_longest_gap_s"] = gap = self.probe.longest_gap(self.began)
        self.figures["probe_failed_writes"] = dict(self.probe.failures)
        self.goals[f"the probe's longest gap is under {gap_limit} s"] = gap < gap_limit

    def count_faults(self) -> Mapping[str, int]:
        """Counts what the cluster has taken for a fault."""
        cluster = self.cluster
        faults = {
            "resignations": cluster.count_logged(RESIGNED, *cluster.nodes),
            "fencings": cluster.fencings(),
            "demotions": cluster.count_logged(DEMOTED, *cluster.controllers),
        }
        self.figures |= {**faults, "smallest_isr": self.smallest_isr}
        return faults

    def check_alerts(self, ended: float, expected: Collection[str] = ()) -> None:
        """`ended` is the end of the load or operation. The expected alerts would rightly page if a fault lasted."""
        if self._prometheus:
            alerts = self._prometheus.alerts(self.began, ended)
            self.figures |= {"produce_errors": self._prometheus.produce_errors(), "alerts": asdict(alerts)}
            self.goals["no needless alert pages"] = set(alerts.pages) <= set(expected)

    def close(self) -> None:
        if self._prometheus:
            self._prometheus.close()
            for node in self.cluster.nodes:
                metrics = http_get(self.cluster.http_address(node), "/metrics")
                (self.cluster.root / f"metrics-{node}.log").write_text(metrics or "")

    def note_progress(self, **figures: object) -> None:
        written = {broker: round(count / 1e6) for broker, count in self.volumes.written_bytes().items()}
        self.note(json.dumps({"second": seconds_since(self.began), "written_mb": written, **figures}))

    def _sample_isrs(self) -> None:
        last: dict[int, int] = {}
        while True:
            partitions = self.partitions()
            self.smallest_isr = min([self.smallest_isr, *(len(each.isr) for each in partitions)])
            isrs = {broker: sum(broker in each.isr for each in partitions) for broker in self.volumes.of}
            if isrs != last:
                self.note(f"ISRs by broker: {isrs}")
            last = isrs
            time.sleep(0.2)
