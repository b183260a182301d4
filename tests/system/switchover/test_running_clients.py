"""Stock clients with TLS and SCRAM keep running while two clusters swap roles."""

import signal
import subprocess
import time
from contextlib import ExitStack

import pytest

from support.waiting import TIMEOUT, wait_for
from switchover.applications import Application, StreamsApplication
from switchover.clusters import ClusterPair, cluster_pair
from switchover.interruption import STEPS, STEPS_BEFORE_PROMOTION, kill_reversal_after

pytestmark = [pytest.mark.slow, pytest.mark.isolated]

LIBRARIES = ("java", "librdkafka", "franz-go")


def wait_for_progress(*programs: Application | StreamsApplication) -> None:
    since = time.monotonic()
    for program in programs:
        program.wait_for_progress(since)


def start_applications(pair: ClusterPair, stack: ExitStack) -> list[Application]:
    applications = [stack.enter_context(Application(pair, library)) for library in LIBRARIES]
    pair.create_link()
    wait_for_progress(*applications)
    return applications


@pytest.mark.kafka
def test_three_libraries_follow_two_reversals() -> None:
    with cluster_pair() as pair, ExitStack() as stack:
        applications = start_applications(pair, stack)
        groups = pair.primary.ottla("groups", "list", "--type", "consumer")
        assert all(f"{library}-consumer" in groups for library in LIBRARIES), groups
        for _ in range(2):
            pair.run("reverse", "--move-clients")
            pair.swap_roles()
            wait_for_progress(*applications)
        for application in applications:
            application.stop_and_check()


@pytest.mark.kafka
def test_three_brokers_of_which_one_is_stale_and_one_restarts() -> None:
    with cluster_pair(brokers=3) as pair, ExitStack() as stack:
        applications = start_applications(pair, stack)
        for fault in ("stale", "restart"):
            source = pair.primary
            with subprocess.Popen(pair.command("reverse", "--move-clients", "--drain-timeout", TIMEOUT)) as command:
                if fault == "restart":
                    wait_for("the clients to wait", lambda source=source: source.turned_away() in ("until-promoted", "true"))
                    source.kill(3)
                    source.start(3)
                else:
                    # The command goes on without it. It wakes up with requests in its sockets and outdated metadata.
                    wait_for("new transactions to wait", lambda source=source: source.turned_away() != "false")
                    source.processes[2].send_signal(signal.SIGSTOP)
                    try:
                        wait_for("the broker to be fenced", source.has_fenced_broker)
                    finally:
                        source.processes[2].send_signal(signal.SIGCONT)
            assert command.returncode == 0
            pair.swap_roles()
            wait_for_progress(*applications)
        for application in applications:
            application.stop_and_check(has_broker_failed=True)


@pytest.mark.kafka
@pytest.mark.parametrize("protocol", ["classic", "streams"])
def test_streams_with_exactly_once_keeps_its_order_and_totals(protocol: str) -> None:
    with cluster_pair() as pair, Application(pair, "java") as java, StreamsApplication(pair, "java-idempotent", protocol) as streams:
        wait_for_progress(java, streams)
        pair.create_link()
        for _ in range(2):
            pair.run("reverse", "--move-clients")
            pair.swap_roles()
            wait_for_progress(java, streams)
        java.stop_and_check()
        streams.check()


def test_a_killed_command_can_be_cancelled_or_repeated_after_every_step() -> None:
    # A member that is left behind delays its group's next rebalance there until its session ends.
    with cluster_pair() as pair, Application(pair, "librdkafka", "session=6000") as application:
        pair.create_link()
        wait_for_progress(application)
        for step in STEPS_BEFORE_PROMOTION:
            kill_reversal_after(pair, step)
            pair.run("reverse", "--cancel")
            assert (pair.primary.turned_away(), pair.standby.turned_away()) == ("false", "false")
            wait_for_progress(application)
        for step in STEPS:
            kill_reversal_after(pair, step)
            pair.run("reverse", "--move-clients")
            pair.swap_roles()
            wait_for_progress(application)
        application.stop_and_check()
