"""Bad input is refused with an error that says what is wrong. Needs no nodes."""

from __future__ import annotations

from collections.abc import Callable
from itertools import repeat
from pathlib import Path
from typing import Any

import pytest

import quorate
from cluster import NOWHERE
from ports import reserve
from quorate.sync import connect

ELSEWHERE = f"127.0.0.1:{reserve(1)}"

# What is called, the class of the error, and a part of its message. `Any`: a type checker would refuse these calls.
CASES: dict[str, tuple[Callable[[Any], object], type[Exception], str]] = {
    "a number as a record": (lambda c: c.append("l", [1]), TypeError, "str, bytes or quorate.Record, not int"),
    "a number for records": (lambda c: c.append("l", 1), TypeError, "str, bytes or quorate.Record, not int"),
    "a dictionary": (lambda c: c.append("l", {"a": 1}), TypeError, "no field 'a'"),
    "a field too many": (lambda c: c.append("l", [{"value": 1, "unit": "C"}]), TypeError, "no field 'unit'"),
    "a key alone": (lambda c: c.append("l", {"key": "k"}), TypeError, "needs a value"),
    "NaN": (lambda c: c.append("l", {"value": [float("nan")]}), ValueError, "not JSON compliant"),
    "bytes in JSON": (lambda c: c.append("l", {"value": {"a": b""}}), TypeError, "not JSON serializable"),
    "None among records": (lambda c: c.append("l", ["a", None]), TypeError, "not NoneType"),
    "no record": (lambda c: c.append("l", []), quorate.Invalid, "at least one record"),
    "a large record": (lambda c: c.append("l", bytes((10 << 20) + 1)), quorate.Invalid, "MAX_RECORD_BYTES"),
    "a record after a large one": (lambda c: c.append("l", [bytes(5 << 20), "x"]), quorate.Invalid, "MAX_BATCH_BYTES"),
    "endless records": (lambda c: c.append("l", repeat("x")), quorate.Invalid, "MAX_BATCH_RECORDS"),
    "half a character": (lambda c: c.append("l", "\ud800"), UnicodeEncodeError, "surrogates"),
    "a name that is no text": (lambda c: c.append(7, "x"), TypeError, "str"),
    "a negative offset": (lambda c: c.append("l", "x", expected_offset=-1), quorate.Invalid, "-1 is not from 0"),
    "a short producer id": (lambda c: c.append("l", "x", producer=("ab", 0)), quorate.Invalid, "32 hex digits"),
    "two starts": (lambda c: c.read("l", from_offset=1, last=2), quorate.Invalid, "only one of from_offset"),
    "an unknown level": (lambda c: c.read("l", level="new"), quorate.Invalid, "'linearizable', 'eventual'"),
    "a number as a level": (lambda c: c.read("l", level=2), TypeError, "quorate.Bounded"),
    "an endless bound": (lambda c: c.read("l", level=quorate.Bounded(float("inf"))), quorate.Invalid, "time span"),
    "text as a position": (lambda c: c.tail("l", at_least="00"), TypeError, "Position"),
    "a number as a key": (lambda c: c.table("t").get(7), TypeError, "str or bytes are needed, not int"),
    "one key for several": (lambda c: c.table("t").get_many("ada"), TypeError, "for one key, use get"),
    "two conditions": (lambda c: c.table("t").put("k", "", if_offset=0, if_absent=True), quorate.Invalid, "only one"),
    "a scan of no rows": (lambda c: c.table("t").scan(max_rows=0), quorate.Invalid, "at least 1"),
    "an unknown route": (lambda c: c.with_route("best"), quorate.Invalid, "least_loaded"),
    "an unknown number of copies": (lambda c: c.with_ack("two"), quorate.Invalid, "'all' or 'all-applied', not \"two"),
    "no time to work": (lambda c: c.consume("l", "c", lease=0), quorate.Invalid, "at least a second"),
    "no records to work on": (lambda c: c.consume("l", "c", max_records=0), quorate.Invalid, "max_records is from 1"),
    "a dead letter at once": (lambda c: c.consume("l", "c", dead_letter=(0, "d")), quorate.Invalid, "from 1"),
    "a list as a callback": (lambda c: c.consume("l", "c", on_missed=[]), TypeError, "on_missed must be a function"),
    "no time for a job": (lambda c: c.consume("l", "c", job_timeout=0), quorate.Invalid, "above zero"),
    "a number as a retry delay": (lambda c: c.consume("l", "c", retry_delay=5), TypeError, "quorate.RetryDelay"),
    "a retry after days": (
        lambda c: c.consume("l", "c", retry_delay=quorate.RetryDelay(1, 90_000)),
        quorate.Invalid,
        "24 hours",
    ),
    "a lock without a lease": (lambda c: c.lock("l", lease=0).__enter__(), quorate.Invalid, "between 1 ms"),
    "a wait into the past": (lambda c: c.lock("l", wait=-1), quorate.Invalid, "time span"),
    "an unknown mode": (lambda c: c.claim("l", "c", create="both"), quorate.Invalid, "'ordered', 'shared' or None"),
    "a short attempt": (lambda c: c.claim("l", "c", attempt="ab"), quorate.Invalid, "an attempt has 32 hex digits"),
    "every other offset": (
        lambda c: c.acknowledge(quorate.Acknowledgement("l", "c", 1, done=range(0, 9, 2))),
        quorate.Invalid,
        "the step 1",
    ),
    "an unknown place": (lambda c: c.move_cursor("l", "c", "start"), quorate.Invalid, "'oldest', 'end' or an offset"),
    "a place before the log": (lambda c: c.move_cursor("l", "c", -1), quorate.Invalid, "-1 is not from 0"),
    "a timeout in the past": (lambda c: c.with_timeout(-1), quorate.Invalid, "time span"),
    "a damaged session": (lambda c: c.session("x"), quorate.Invalid, "session token"),
    "no position": (lambda c: quorate.Position("xyz"), quorate.Invalid, "no position"),
    "a deletion with a value": (lambda c: quorate.Record("x", key="k", deleted=True), quorate.Invalid, "no value"),
    "a record without a value": (lambda c: quorate.Record(), TypeError, "needs a value"),
    "no such limit": (lambda c: c.set_retention("l", None, unset=["age"]), quorate.Invalid, "name of a limit"),
    "no address": (lambda c: connect("a b"), quorate.Invalid, "not the address of a node"),
    "an empty address": (lambda c: connect(""), quorate.Invalid, "at least one node"),
    "an empty list of addresses": (lambda c: connect([]), quorate.Invalid, "at least one node"),
    "a client as an address": (lambda c: connect([NOWHERE, c]), TypeError, "an address is a str"),
    "a certificate without a key": (lambda c: connect(NOWHERE, certificate_file="x"), quorate.Invalid, "need each"),
    "a token in plaintext": (lambda c: connect("http://node:1", token="x"), quorate.Invalid, "token"),
    "no such file": (lambda c: connect(NOWHERE, ca_file=Path("missing")), quorate.Invalid, "missing"),
}


@pytest.mark.parametrize(("call", "error", "message"), CASES.values(), ids=CASES.keys())
def test_bad_input(call: Callable[[Any], object], error: type[Exception], message: str) -> None:
    with connect(NOWHERE, timeout=1) as client, pytest.raises(error) as raised:
        call(client)
    assert message in "\n".join([str(raised.value), *getattr(raised.value, "__notes__", [])])
    if isinstance(raised.value, quorate.Error):
        assert (raised.value.kind, raised.value.effect, raised.value.retryable) == ("INVALID", "NONE", False)


def test_addresses_may_be_in_a_list() -> None:
    with connect([ELSEWHERE, NOWHERE]) as listed, connect(ELSEWHERE, NOWHERE) as separate:
        assert listed.endpoints == separate.endpoints
        assert len(listed.endpoints) == 2


def test_a_closed_client_says_so() -> None:
    with connect(NOWHERE) as client:
        variant = client.with_timeout(1)
    for closed in client, variant:
        with pytest.raises(quorate.Closed, match="the client was closed"):
            closed.append("l", "x")
