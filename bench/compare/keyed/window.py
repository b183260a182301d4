"""Measures one window of a running load. A window is either timed or counted, because counting slows the brokers down."""

import time
from contextlib import ExitStack

from ..clusters import Cluster
from ..headline import Figures
from ..headline.keyed_load import KeyedLoad
from ..headline.usage import CpuSample
from . import counters


def timed(cluster: Cluster, load: KeyedLoad, seconds: float) -> Figures:
    groups = {role: [node.pid for node in nodes] for role, nodes in cluster.nodes.items()} | {"client": load.pids()}
    brokers = groups["brokers"]
    switches_before, before = counters.context_switches(brokers), CpuSample.take(groups)
    load.open_window()
    time.sleep(seconds)
    switches_after, after = counters.context_switches(brokers), CpuSample.take(groups)
    resident_mib = counters.resident_mib(brokers)
    results = load.close_window()
    acknowledged, consumed, elapsed = results["acknowledged"], results["consumed"], after.at - before.at
    rate = acknowledged["records"] / results["seconds"]
    switches = sum(total - switches_before.get(thread, 0) for thread, total in switches_after.items())
    return {
        "seconds": elapsed,
        "records_per_second": rate,
        "consumed_per_second": consumed["records"] / results["seconds"],
        **{f"{rank}_ms": latency for rank, latency in acknowledged["latency_ms"].items()},
        "end_to_end_ms": consumed["latency_ms"],
        **{f"{group}_cores": used / elapsed for group, used in after.since(before).items()},
        "jit_share": after.jit_share(before),
        "context_switches_per_record": switches / elapsed / rate,
        "resident_mib": resident_mib,
    }


def counted(cluster: Cluster, load: KeyedLoad, seconds: float) -> Figures:
    brokers = [node.pid for node in cluster.nodes["brokers"]]
    with ExitStack() as cleanup:
        perf = counters.SystemCalls(brokers) if counters.can_count_system_calls() else None
        if perf:
            cleanup.callback(perf.kill)
            perf.send("enable")
        before = counters.allocations(cluster.folder, brokers)
        load.open_window()
        time.sleep(seconds)
        if perf:
            perf.send("disable")
        allocations = counters.allocations(cluster.folder, brokers) - before
        results = load.close_window()
        records = results["acknowledged"]["records"]
        uses_libc = allocations / records >= counters.MIN_ALLOCATIONS_PER_RECORD
        return {
            "seconds": results["seconds"],
            "records": records,
            "allocations_per_record": allocations / records if uses_libc else None,
            "system_calls_per_record": perf.total() / records if perf else None,
        }
