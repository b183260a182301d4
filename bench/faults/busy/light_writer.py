"""The probe: a light client that writes small records with acks=all to a topic of its own."""

import time
from collections import Counter
from collections.abc import Callable, Iterable
from itertools import pairwise
from math import inf
from statistics import quantiles

from .. import probe
from ..waiting import in_background

TOPIC = "probe"
_PAUSE_SECONDS, _RETRY_SECONDS = 0.1, 0.02
# UNKNOWN_TOPIC_OR_PARTITION, LEADER_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER, and a closed connection.
_LEADER_HAS_MOVED = (3, 5, 6, None)


class LightWriter:
    """Each partition has one write at a time. A write follows the leader, and fails with any other error."""

    def __init__(self, witness: Callable[[], int]) -> None:
        self.failures = Counter[str]()
        self._witness = witness
        # When each acknowledged write began and ended.
        self._writes: dict[int, list[tuple[float, float]]] = {partition: [] for partition in probe.PARTITIONS}
        for partition in probe.PARTITIONS:
            in_background(self._keep_writing, partition)

    def longest_gap(self, since: float, partitions: Iterable[int] = probe.PARTITIONS, end: float = inf) -> float:
        """The longest time without an acknowledgement on any one partition, including the pause between writes."""
        gaps, end = [], min(end, time.monotonic())
        for partition in partitions:
            times = [since, *(ended for _, ended in self._writes[partition] if since < ended < end), end]
            gaps += [later - earlier for earlier, later in pairwise(times)]
        return round(max(gaps), 2)

    def latency_ms(self, since: float, percentile: int) -> float:
        """A partition without an acknowledgement counts with the whole period."""
        latencies = []
        for writes in self._writes.values():
            latencies += [ended - began for began, ended in writes if ended > since] or [time.monotonic() - since]
        return round(quantiles(latencies, n=100, method="inclusive")[percentile - 1] * 1000, 1)

    def _keep_writing(self, partition: int) -> None:
        leader = self._find_leader(partition)
        while True:
            began = time.monotonic()
            while (code := probe.produce(leader, TOPIC, [partition]).get(partition)) in _LEADER_HAS_MOVED:
                time.sleep(_RETRY_SECONDS)
                leader = self._find_leader(partition)
            if code:
                self.failures[f"error {code}"] += 1
            else:
                self._writes[partition].append((began, time.monotonic()))
            time.sleep(_PAUSE_SECONDS)

    def _find_leader(self, partition: int) -> int:
        while not (found := probe.partitions(self._witness(), TOPIC).get(partition)) or found.leader < 0:
            time.sleep(_RETRY_SECONDS)
        return found.leader
