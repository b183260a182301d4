"""Measures one window of a running load. A window is timed, counted or profiled, because perf slows the brokers down."""

import time
from contextlib import ExitStack

from ..clusters import Cluster
from ..runs import Figures
from ..usage import CpuSample
from . import counters, sampling
from .load import KeyedLoad
from .options import KAFKA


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
        "total_records": acknowledged["total"],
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
        probes = [] if cluster.name == KAFKA else cleanup.enter_context(counters.allocator_probes(brokers[0]))
        perf = counters.EventCounter(brokers, [counters.SYSTEM_CALL_EVENT, *probes])
        cleanup.callback(perf.kill)
        perf.send("enable")
        load.open_window()
        time.sleep(seconds)
        perf.send("disable")
        results = load.close_window()
        totals = perf.totals()
    records = results["acknowledged"]["records"]
    allocations = sum(totals[probe] for probe in probes) / records
    return {
        "seconds": results["seconds"],
        "records": records,
        "allocations_per_record": allocations if allocations >= counters.MIN_ALLOCATIONS_PER_RECORD else None,
        "system_calls_per_record": totals[counters.SYSTEM_CALL_EVENT] / records,
    }


def profiled(cluster: Cluster, load: KeyedLoad, seconds: float) -> Figures:
    file = cluster.folder / "perf.data"
    load.open_window()
    sampling.record(file, seconds)
    results = load.close_window()
    return {
        "seconds": results["seconds"],
        "records": results["acknowledged"]["records"],
        "samples_per_core": seconds * sampling.SAMPLES_PER_SECOND,
        "samples": sampling.read(file, [node.pid for node in cluster.nodes["brokers"]]),
    }


KINDS = {"warm-up": timed, "timed": timed, "counted": counted, "profiled": profiled}
