"""Errors, as programs handle them."""

from __future__ import annotations

import pickle
import re
from pathlib import Path
from typing import get_args

import pytest

import quorate
from cluster import NOWHERE
from quorate import errors

PROTOCOL = Path(__file__).parents[3] / "proto" / "proto" / "quorate" / "v1" / "log.proto"


def test_the_kinds_are_those_of_the_protocol() -> None:
    kinds = re.findall(r"^  ERROR_KIND_(\w+) = \d+;", PROTOCOL.read_text(), re.M)
    assert kinds == ["UNSPECIFIED", *get_args(errors.Kind)]


def test_no_node_answers(silent: str) -> None:
    with quorate.sync.connect(silent, timeout=0.3) as client, pytest.raises(TimeoutError) as raised:
        client.append("l", "x")
    error = raised.value
    assert isinstance(error, quorate.DeadlineExceeded)
    assert (error.kind, error.effect, error.retryable) == ("DEADLINE", "NONE", True)


def test_nothing_listens() -> None:
    with quorate.sync.connect(NOWHERE, timeout=0.3) as client, pytest.raises(quorate.Error) as raised:
        client.describe_log("l")
    assert raised.value.kind in ("UNAVAILABLE", "DEADLINE")
    assert NOWHERE in str(raised.value)


@pytest.mark.parametrize("kind", get_args(errors.Kind))
def test_errors_travel_between_processes(kind: errors.Kind) -> None:
    error = errors.from_sdk("what happened", kind, {"effect": "APPLIED", "retryable": True, "next_offset": 7})
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy), vars(copy)) == (type(error), "what happened", vars(error))
    assert (copy.kind, copy.effect, copy.next_offset) == (kind, "APPLIED", 7)


def test_a_log_that_is_not_there(client: quorate.sync.Client) -> None:
    for call in (
        lambda: client.append("no-such-log", "x"),
        lambda: client.read("no-such-log").collect(),
        lambda: next(client.tail("no-such-log")),
        lambda: client.producer("no-such-log").append("x"),
        lambda: next(client.consume("no-such-log", "c")),
        lambda: client.cursors("no-such-log"),
    ):
        with pytest.raises(quorate.LogNotFound) as raised:
            call()
        assert raised.value.effect == "NONE"
