"""`ottla consume --until TIME` in a topic that has an open transaction."""

import subprocess
import time

import pytest
from confluent_kafka import Producer

from support.site import Site
from support.waiting import TIMEOUT, wait_for


@pytest.mark.slow
@pytest.mark.parametrize("is_committed", [True, False])
def test_an_export_waits_only_for_a_transaction_that_holds_back_its_window(is_committed: bool) -> None:
    with Site() as site:
        site.create("orders")
        start = int(time.time() * 1000) - 60_000
        plain, transactional = Producer(site.client()), Producer(site.client() | {"transactional.id": "shop"})
        transactional.init_transactions(TIMEOUT)
        transactional.begin_transaction()
        for age, (producer, value) in enumerate([(plain, "before"), (transactional, "open"), (plain, "behind"), (plain, "later")]):
            producer.produce("orders", value, timestamp=start + age)
            assert producer.flush(TIMEOUT) == 0
        assert site.ottla("consume", "orders", "--until", f"e@{start + 1}") == "before\n"

        errors = site.root / "export.log"
        command = [site.binary, "consume", "orders", "--until", f"e@{start + 3}", "-b", site.address]
        with errors.open("w") as log, subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True) as export:
            try:
                wait_for("the export to wait", lambda: export.poll() is not None or "open transaction" in errors.read_text())
                (transactional.commit_transaction if is_committed else transactional.abort_transaction)(TIMEOUT)
                printed = export.communicate(timeout=TIMEOUT)[0].split()
            finally:
                export.kill()
        assert (export.returncode, printed) == (0, ["before", "open", "behind"] if is_committed else ["before", "behind"])
