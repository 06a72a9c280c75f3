"""Plain claims and acknowledgements."""

from __future__ import annotations

import pytest

import quorate
from quorate import Handed, Part
from quorate.sync import Client


def test_a_claim_is_repeated_acknowledged_and_given_back(client: Client, log: str) -> None:
    client.append(log, [str(n) for n in range(6)])
    with pytest.raises(quorate.CursorNotFound):
        client.claim(log, "c")
    claimed = client.claim(log, "c", create="shared", start=1, max_records=4, worker="w")
    assert claimed.handed == [Handed(1, 5, 1)]
    assert client.claim(log, "c", attempt=claimed.attempt, worker="w").claim == claimed.claim
    assert client.acknowledge(claimed.acknowledgement(done=[1, range(2, 4)], back=range(4, 5), state="page 7")) == 4
    rest = client.claim(log, "c")
    assert (rest.handed, rest.state) == ([Handed(4, 5, 2), Handed(5, 6, 1)], b"page 7")
    nothing = client.claim(log, "c")
    assert (nothing.claim, nothing.handed, nothing.next_offset) == (None, [], 6)
    with pytest.raises(quorate.Invalid, match="nothing was claimed"):
        nothing.acknowledgement(release=True)


def test_a_release_does_not_count_for_untried_records(client: Client, log: str) -> None:
    client.append(log, ["0", "1"])
    claimed = client.claim(log, "c", create="shared")
    client.acknowledge(claimed.acknowledgement(release=True), untried_from=1)
    assert client.claim(log, "c").handed == [Handed(0, 1, 2), Handed(1, 2, 1)]


def test_an_atomic_append_acknowledges_unless_the_claim_is_lost(client: Client, pair: tuple[str, str]) -> None:
    source, target = pair
    client.append(source, ["0", "1"])
    claimed = client.claim(source, "c", create="ordered", worker="w")
    assert (claimed.handed, client.claim(source, "c").holder) == ([Handed(0, None, 1)], "w")
    client.append_multi([Part(target, "0")], acknowledgements=[claimed.acknowledgement(done=[0])])
    assert client.cursor(source, "c").offset == 1
    client.move_cursor(source, "c", "oldest")
    with pytest.raises(quorate.ClaimLost):
        client.append_multi([Part(target, "1")], acknowledgements=[claimed.acknowledgement(done=[1])])
    assert [record.value for record in client.read(target)] == [b"0"]
