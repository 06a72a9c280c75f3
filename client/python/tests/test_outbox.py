"""The outbox."""

from __future__ import annotations

from pathlib import Path

import pytest

import quorate


def test_records_staged_offline_are_delivered_once(
    client: quorate.sync.Client, log: str, silent: str, tmp_path: Path
) -> None:
    with quorate.sync.connect(silent, timeout=0.3) as offline, offline.outbox(tmp_path, log) as outbox:
        staged = outbox.stage(["one", "two"])
        assert (outbox.status().staged, outbox.status().delivered) == (2, 0)
    with pytest.raises(quorate.Closed):
        staged.delivered()
    for number, value in enumerate(["three", "four"], start=2):
        with client.outbox(tmp_path, log) as outbox:
            staged = outbox.stage(value)
            appended = staged.delivered()
            assert appended is not None
            assert (staged.first_record, appended.first_offset) == (number, number)
    assert [record.value for record in client.read(log)] == [b"one", b"two", b"three", b"four"]


def test_errors_name_their_reason(client: quorate.sync.Client, tmp_path: Path) -> None:
    with client.outbox(tmp_path, "no-such-log", max_bytes=100) as outbox:
        with pytest.raises(quorate.OutboxError) as raised:
            client.outbox(tmp_path, "no-such-log").status()
        assert raised.value.reason == "locked"
        with pytest.raises(quorate.OutboxError) as raised:
            outbox.stage("x" * 100)
        assert (raised.value.reason, raised.value.effect) == ("full", "NONE")
        outbox.stage("x")
        with pytest.raises(quorate.LogNotFound):
            outbox.flush()
        assert outbox.status().stopped is not None


def test_a_refused_batch_is_set_aside(client: quorate.sync.Client, log: str, tmp_path: Path) -> None:
    table = f"{log}-table"
    client.create_table(table)
    with client.outbox(tmp_path, table) as outbox:
        refused = outbox.stage("no key")
        later = outbox.stage(quorate.Record("1", key="tea"))
        with pytest.raises(quorate.OutboxError) as raised:
            refused.delivered()
        assert raised.value.reason == "set_aside"
        assert later.delivered() is not None
        assert outbox.status().set_aside == 1
    assert [record.value for record in client.read(table)] == [b"1"]
