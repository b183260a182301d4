"""Cases for compare_with_kafka.py: the coordinator of transactions, by the state of an id, the request, and its version.

Each cell has an id of its own. Beside the answer stands what DescribeTransactions says once it is carried out.
"""

from __future__ import annotations

import itertools
import os
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from kafka.protocol.api_message import ApiMessage
from kafka.protocol.producer import InitProducerIdRequest

from transaction_requests import FIRST_PROTOCOL, SECOND_PROTOCOL, Writer, without_times

if TYPE_CHECKING:
    from compare_with_kafka import Side

_TOPIC = "written"
_PLACE = [(_TOPIC, [0])]
_STRANGER = 1_000_000
_FULL = bool(os.environ.get("CLIENTS_FULL"))
_numbers = itertools.count()

# Brings an id into a state.
State = Callable[[Writer], None]
# A name, the first and the last version, and the request in a version.
Asked = tuple[str, int, int, Callable[[Writer, int], ApiMessage]]


def _empty(writer: Writer) -> None:
    # Twice, so that there is an epoch before the current one.
    writer.begin()
    writer.begin()


def _continued(writer: Writer) -> None:
    writer.begin()
    writer.continue_in_its_epoch()


def _ongoing(writer: Writer) -> None:
    _empty(writer)
    writer.open(_PLACE)


def _ended(commits: bool, version: int) -> State:
    def bring(writer: Writer) -> None:
        _ongoing(writer)
        writer.finish(commits, version)

    return bring


STATES: dict[str, State] = {
    "unknown": lambda _: None,
    "Empty": _empty,
    "Empty, continued": _continued,
    "Ongoing": _ongoing,
    "CompleteCommit": _ended(True, FIRST_PROTOCOL),
    "CompleteAbort": _ended(False, FIRST_PROTOCOL),
    "CompleteCommit (KIP-890)": _ended(True, SECOND_PROTOCOL),
    "CompleteAbort (KIP-890)": _ended(False, SECOND_PROTOCOL),
}


def requests() -> Iterator[Asked]:
    """What a coordinator of transactions is asked."""
    yield "InitProducerId", 0, 5, lambda w, v: w.initialize(v)
    for name, step in (("its", 0), ("its last", -1), ("a later", 1)):
        yield (
            f"InitProducerId in {name} epoch",
            3,
            5,
            lambda w, v, s=step: w.initialize(v, w.producer_id, max(w.epoch + s, 0)),
        )
    yield "InitProducerId of a stranger", 3, 5, lambda w, v: w.initialize(v, _STRANGER, 0)
    yield "AddPartitionsToTxn", 0, 3, lambda w, v: w.add(_PLACE, v)
    yield "AddPartitionsToTxn of others", 0, 3, lambda w, v: w.add([(_TOPIC, [1, 2])], v)
    yield "AddPartitionsToTxn in its last epoch", 0, 3, lambda w, v: w.add(_PLACE, v, epoch=max(w.epoch - 1, 0))
    yield "AddPartitionsToTxn of a stranger", 0, 3, lambda w, v: w.add(_PLACE, v, producer_id=_STRANGER)
    yield "AddPartitionsToTxn of an unknown topic", 0, 3, lambda w, v: w.add([*_PLACE, ("nope", [0])], v)
    yield "AddOffsetsToTxn", 0, 4, lambda w, v: w.add_offsets("copiers", v)
    yield "AddOffsetsToTxn in its last epoch", 0, 4, lambda w, v: w.add_offsets("copiers", v, max(w.epoch - 1, 0))
    for name, commits in (("commits", True), ("aborts", False)):
        yield f"EndTxn {name}", 0, 5, lambda w, v, c=commits: w.end(c, v)
        yield f"EndTxn {name} in its last epoch", 0, 5, lambda w, v, c=commits: w.end(c, v, max(w.epoch - 1, 0))
        yield f"EndTxn {name} in a later epoch", 0, 5, lambda w, v, c=commits: w.end(c, v, w.epoch + 1)
        yield f"EndTxn {name} of a stranger", 0, 5, lambda w, v, c=commits: w.end(c, v, producer_id=_STRANGER)


def _cell(bring: State, request: Callable[[Writer, int], ApiMessage], version: int) -> Callable[[Side], object]:
    number = next(_numbers)

    def run(side: Side) -> object:
        writer = Writer(side, f"cell-{number}")
        writer.find_coordinator()
        bring(writer)
        sent = request(writer, version)
        # Kafka has the client repeat this request until the abort is complete. Ottla holds it, unless the markers are slow.
        is_repeated = bring is _ongoing and isinstance(sent, InitProducerIdRequest)
        return [without_times(writer.ask(sent) if is_repeated else side.ask(sent)), writer.settled()]

    return run


def cases() -> Iterator[tuple[str, Callable[[Side], object]]]:
    """(name, function of a side), in any order."""
    for state, bring in STATES.items():
        for name, first, last, request in requests():
            # Every version in the full form: it takes a minute more.
            for version in range(first, last + 1) if _FULL else (first, last):
                yield f"transaction {state}: {name} v{version}", _cell(bring, request, version)
