"""Counts the changes in a cluster over a period, and keeps a light load on it."""

import time
from collections import Counter

from . import probe
from .cluster import Cluster
from .waiting import in_background, seconds_since


class Watch:
    """Elections and fencings come from the logs. The topic's leaders and ISRs are sampled ten times a second."""

    def __init__(self, cluster: Cluster, topic: str) -> None:
        self._cluster, self._topic = cluster, topic
        self._state = self._sample()
        self._logged = self._count_logged()

    def changes(self, seconds: float) -> dict[str, int]:
        """Watches for this long, and returns the changes since the previous call."""
        changes = {"leader_changes": 0, "isr_changes": 0, "missed_samples": 0}
        began = time.monotonic()
        while seconds_since(began) < seconds:
            sample = self._sample()
            changes["missed_samples"] += not sample
            for index, now in sample.items():
                before = self._state.get(index, now)
                changes["leader_changes"] += now.leader != before.leader
                changes["isr_changes"] += now.isr != before.isr
                self._state[index] = now
            time.sleep(0.1)
        earlier, self._logged = self._logged, self._count_logged()
        return {name: count - earlier[name] for name, count in self._logged.items()} | changes

    def _sample(self) -> dict[int, probe.Partition]:
        return probe.partitions(self._cluster.brokers()[0], self._topic)

    def _count_logged(self) -> dict[str, int]:
        return {"elections": len(self._cluster.elections()), "fencings": self._cluster.fencings()}


def start_light_load(cluster: Cluster, topic: str) -> Counter[str]:
    """Writes to each partition twice a second, without waiting for earlier writes. The result keeps counting."""
    counts = Counter(writes=0, failed_writes=0)

    def write(partition: int) -> None:
        counts["writes" if probe.write(cluster, topic, partition) else "failed_writes"] += 1

    def keep_writing() -> None:
        while cluster.brokers():
            for partition in probe.PARTITIONS:
                in_background(write, partition)
            time.sleep(0.5)

    in_background(keep_writing)
    return counts
