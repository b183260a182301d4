"""A real S3 server behind a slow link. These tests count bytes; `tiering.links` also prints how busy the link was."""

import contextlib
import re

import pytest

from support.waiting import wait_for
from tiering.links import TOPIC, LinkedCluster, upload_and_replay
from tiering.shaped_link import DOWN

pytestmark = [pytest.mark.slow, pytest.mark.isolated]


@pytest.mark.parametrize(("megabits", "round_trip_ms", "partitions", "seconds"), [(10, 150, 16, 70), (100, 50, 200, 30)])
def test_a_backlog_and_its_replay_cross_the_link_once(megabits: int, round_trip_ms: int, partitions: int, seconds: int) -> None:
    upload, replay = upload_and_replay(megabits, round_trip_ms, partitions, seconds)
    assert min(upload.useful, replay.useful) >= 0.85, f"upload: {upload}, replay: {replay}"


def test_verify_finishes_a_segment_that_takes_longer_than_a_command_waits() -> None:
    with contextlib.ExitStack() as stack:
        linked = LinkedCluster(stack, partitions=1)
        linked.produce(125e6)
        linked.upload()
        linked.cluster.wait_for_backup(TOPIC)
        (listed,) = linked.cluster.rows("tier", "verify", "--quick")
        linked.link.shape(10, 50)
        (verified,) = linked.cluster.rows("tier", "verify")
        assert (verified["result"], verified["remote"]) == ("intact", listed["remote"])
        assert linked.link.carried[DOWN] > listed["remote"] >= 125e6


def test_the_doctor_names_both_rates_if_the_link_is_slower_than_the_producers() -> None:
    with contextlib.ExitStack() as stack:
        linked = LinkedCluster(stack, partitions=16)
        linked.link.shape(4, 50)
        linked.start_tiering()

        def rates() -> re.Match[str] | None:
            linked.produce(5e6)
            report = linked.cluster.ottla("doctor", check=False).stdout
            return re.search(r"carries ([\d.]+) MB/s, but producers write ([\d.]+) MB/s", " ".join(report.split()))

        link, producers = map(float, wait_for("the doctor's finding", rates, timeout=400, pause=2).groups())
        assert 0.25 < link < 0.6 < producers
