"""Reading and following."""

from __future__ import annotations

import pickle
import time

import pytest

import quorate
from quorate.results import AnyRecord
from quorate.sync import Client


def test_records_come_back_as_they_were(client: Client, log: str) -> None:
    records: list[AnyRecord] = [
        "text: ä€😀",
        b"bytes: \x00\xff",
        bytearray(b"bytearray"),
        memoryview(b"memoryview"),
        "",
        quorate.Record("paid", key="order-7", headers=[("trace", b"4b"), ("span", "1")]),
        quorate.Record(b"", key=b""),
    ]
    appended = client.append(log, records)
    found = client.read(log).collect()
    assert [record.value for record in found[:5]] == [
        "text: ä€😀".encode(),
        b"bytes: \x00\xff",
        b"bytearray",
        b"memoryview",
        b"",
    ]
    assert [record.offset for record in found] == list(range(7))
    paid, empty = found[5], found[6]
    assert (paid.value, paid.key, paid.headers) == (b"paid", b"order-7", [("trace", b"4b"), ("span", b"1")])
    assert (empty.value, empty.key, empty.headers, empty.deleted) == (b"", b"", [], False)
    assert {record.timestamp_ms for record in found} == {appended.timestamp_ms}
    assert abs(appended.timestamp_ms / 1000 - time.time()) < 60


def test_deletions_and_copies(client: Client, log: str) -> None:
    client.append(log, ["x", quorate.Record(key="k", deleted=True)])
    originals = client.read(log).collect()
    client.append(log, originals)
    copies = client.read(log, last=2).collect()
    assert [(r.value, r.key, r.deleted) for r in copies] == [(b"x", None, False), (b"", b"k", True)]


def test_where_reads_start_and_end(client: Client, log: str) -> None:
    first = client.append(log, ["0", "1", "2"])
    time.sleep(0.002)
    second = client.append(log, ["3", "4"], expected_offset=3)
    found = {
        "all": client.read(log),
        "from": client.read(log, from_offset=2),
        "time": client.read(log, from_timestamp_ms=second.timestamp_ms),
        "last": client.read(log, last=1),
        "some": client.read(log, from_offset=1, to_offset=4),
        "two": client.read(log, max_records=2),
        "none": client.read(log, from_offset=5),
    }
    values = {name: b"".join(record.value for record in read) for name, read in found.items()}
    assert values == {
        "all": b"01234",
        "from": b"234",
        "time": b"34" if second.timestamp_ms > first.timestamp_ms else b"01234",
        "last": b"4",
        "some": b"123",
        "two": b"01",
        "none": b"",
    }


def test_batches_and_records_continue_each_other(client: Client, log: str) -> None:
    client.append(log, ["0", "1", "2"])
    client.append(log, ["3", "4"], expected_offset=3)
    reader = client.read(log)
    assert next(reader).value == b"0"
    rest = list(reader.batches())
    assert [batch.values() for batch in rest] == [[b"1", b"2"], [b"3", b"4"]]
    assert [(batch.first_offset, batch.next_offset, len(batch)) for batch in rest] == [(1, 3, 2), (3, 5, 2)]
    assert [record.offset for record in rest[1]] == [3, 4]
    assert reader.next_offset == 5


def test_a_tail_says_how_old_it_is_and_where_it_continues(client: Client, log: str) -> None:
    client.append(log, ["0", "1", "2"])
    with client.tail(log) as records:
        assert records.next_offset == 3
        assert records.header is not None
        assert records.header.next_offset == 3
        # From the time of the header on, it counts the time that passes.
        age = records.age
        time.sleep(0.05)
        assert records.age is not None
        assert age is None or records.age >= age or records.age < 1.5
        client.append(log, "3")
        assert next(records).offset == 3
    assert list(records) == []


def test_trimmed_records_are_an_error_or_a_gap(client: Client, log: str) -> None:
    client.append(log, ["0", "1"])
    client.append(log, ["2", "3"], expected_offset=2)
    assert client.trim_log(log, 2).start_offset == 2
    with pytest.raises(quorate.Trimmed) as raised:
        next(client.tail(log, from_offset=0))
    assert raised.value.start_offset == 2
    tail = client.tail(log, from_offset=0, skip_trimmed=True)
    assert (next(tail).offset, tail.gaps) == (2, [range(0, 2)])


def test_a_position_can_be_stored(client: Client, log: str) -> None:
    position = client.append(log, "x").position
    for copy in quorate.Position(str(position)), pickle.loads(pickle.dumps(position)):
        assert (copy, hash(copy)) == (position, hash(position))
        assert len(client.read(log, level="eventual", at_least=[copy, position]).collect()) == 1


def test_a_replica_that_is_too_stale(client: Client, log: str) -> None:
    client.append(log, "x")
    try:
        found = client.read(log, level=quorate.Bounded(0), on_unmet="fail").collect()
    except quorate.TooStale as error:
        assert error.retryable
    else:
        assert len(found) == 1


def test_sessions_read_their_own_writes(client: Client, log: str) -> None:
    session = client.session()
    for n in range(50):
        session.append(log, str(n))
        assert [record.value for record in session.read(log, last=1)] == [str(n).encode()]
    other = client.session(session.token)
    assert other.describe_log(log).log.next_offset == 50


def test_logs(client: Client, log: str) -> None:
    retention = quorate.Retention(max_age=60.0, max_records=5, refuse_when_full=True)
    created = client.create_log(log + "-x", level=quorate.Bounded(2.0), retention=retention)
    assert (created.created, created.log.level, created.log.retention) == (True, quorate.Bounded(2.0), retention)
    with pytest.raises(quorate.LogExists):
        client.create_log(log + "-x")
    assert not client.create_log(log + "-x", if_absent=True).created
    assert [found.name for found in client.list_logs(log)] == [log, log + "-x"]
    available = client.list_available_logs(log)
    assert ([found.name for found in available.logs], available.missing_groups) == ([log, log + "-x"], [])
    assert client.set_read_level(log, "eventual").level == "eventual"
    client.append(log, ["0", "1"])
    client.append(log, ["2"], expected_offset=2)
    limits = quorate.Retention(max_records=1)
    assert client.set_retention(log, limits, dry_run=True).first_kept_offset == 2
    assert client.describe_log(log).log.retention is None
    assert client.set_retention(log, limits).log.retention == limits
    assert client.set_retention(log, quorate.Retention()).log.retention == limits
    changed = client.set_retention(log, quorate.Retention(max_bytes=1 << 30), unset=["max_records"]).log.retention
    assert changed == quorate.Retention(max_bytes=1 << 30)
    with pytest.raises(quorate.Error) as raised:
        client.delete_log(log, incarnation=created.log.incarnation)
    assert raised.value.kind == "LOG_RECREATED"
    client.delete_log(log)
    assert [found.name for found in client.list_logs(log)] == [log + "-x"]


def test_a_read_includes_its_bookmark(client: Client, log: str) -> None:
    done = client.append(log, ["a", "b"])
    assert done.bookmark == f"{done.incarnation}:2"
    reader = client.read(log, level="eventual", bookmark=done.bookmark)
    assert [record.value for record in reader.collect()] == [b"a", b"b"]
    assert reader.bookmark == done.bookmark
    described = client.describe_log(log, level="eventual", bookmark=done.bookmark)
    assert (described.header.bookmark, described.log.mirror, described.log.partial) == (done.bookmark, None, False)
    with client.tail(log, level="eventual", bookmark=done.bookmark) as tail:
        later = client.append(log, "c")
        assert (next(tail).value, tail.bookmark) == (b"c", later.bookmark)
    with pytest.raises(quorate.Error) as refused:
        client.describe_log(log, level="eventual", bookmark=f"{done.incarnation}:99", on_unmet="fail")
    assert refused.value.kind in ("TOO_STALE", "BAD_POSITION")
    with pytest.raises(quorate.Invalid, match="INCARNATION:OFFSET"):
        client.read(log, bookmark="2")
