"""Tables. The Rust SDK's own tests cover lost answers and outages."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from functools import partial
from itertools import islice

import pytest

import quorate
from cluster import Cluster, until
from quorate import Deleted, Record, Rescan, Row, Synced, TableLimits, Write
from quorate.sync import Client, Table


@pytest.fixture
def name(client: Client, log: str) -> str:
    """A new table."""
    return client.create_table(f"{{{log}}}table").log.name


@pytest.fixture
def table(client: Client, name: str) -> Table:
    return client.table(name)


def shown(rows: list[Row] | Iterator[Row]) -> list[tuple[bytes, bytes | None, int]]:
    return [(row.key, None if row.deleted else row.value, row.offset) for row in rows]


def test_rows_come_back_at_every_level(table: Table) -> None:
    table.write([Record("1", key="a"), Record("2", key="gone"), Record("", key=""), Record("3", key=b"\xff\x00")])
    table.delete("gone")
    done = table.put("a", {"id": 1}, headers={"trace": "7"})
    row = Row(b"a", b'{"id":1}', 5, done.timestamp_ms, [("trace", b"7")], deleted=False)
    for found in (
        table.get("a"),
        table.get(b"a", level="eventual", bookmark=done.bookmark),
        table.get("a", level=quorate.Bounded(60), at_least=done.position),
    ):
        assert (found.row, found.header.bookmark, found.local) == (row, done.bookmark, False)
    assert table.get("gone").row is None
    assert shown(table.get_many([b"\xff\x00", "gone", ""]).rows) == [(b"\xff\x00", b"3", 3), (b"", b"", 2)]


def test_a_row_equals_one_without_its_timestamp_and_time_to_live(table: Table) -> None:
    done = table.write([Record("1", key="a", record_timestamp_ms=7, ttl=3600)])
    row = table.get("a").row
    assert row is not None
    assert (row.record_timestamp_ms, row.ttl) == (7, 3600)
    assert row == Row(b"a", b"1", 0, done.timestamp_ms, [], deleted=False)


def test_a_mismatch_names_the_key_and_its_offset(table: Table) -> None:
    table.put("k", "1", if_absent=True)
    table.put("k", "2", if_offset=0)
    for call in partial(table.put, "k", "no", if_absent=True), partial(table.delete, "k", if_offset=0):
        with pytest.raises(quorate.KeyMismatch) as raised:
            call()
        assert (raised.value.key, raised.value.key_offset) == (b"k", 1)
    table.delete("k", if_offset=1)
    with pytest.raises(quorate.KeyMismatch) as raised:
        table.put("k", "no", if_offset=1)
    assert (raised.value.key, raised.value.key_offset) == (b"k", None)


def test_several_tables_change_together_or_not_at_all(client: Client, name: str, table: Table) -> None:
    other = client.create_table(f"{name}-2").log.name
    table.put("a", "1")
    add = Write(other, Record("1", key="a"), {"a": None})
    with pytest.raises(quorate.KeyMismatch):
        client.write_tables([add, Write(name, Record(key="a", deleted=True), {"a": 7})])
    assert client.table(other).get("a").row is None
    client.write_tables([add, Write(name, Record(key="a", deleted=True), {"a": 0})])
    assert (shown(table.scan()), shown(client.table(other).scan())) == ([], [(b"a", b"1", 0)])


def test_a_repeated_write_reports_its_success(table: Table) -> None:
    first, again = (table.write(Record("1", key="k"), expect={"k": None}, producer=("ab" * 16, 0)) for _ in range(2))
    assert (again.first_offset, again.deduplicated) == (first.first_offset, True)


def test_limits(client: Client, name: str, table: Table) -> None:
    table.put("a", "1")
    limits = TableLimits(max_bytes=100, keep_deletions=3600)
    info = client.set_table_limits(name, limits).table
    assert info is not None
    assert (info.keys, info.limits, info.incomplete) == (1, limits, False)
    with pytest.raises(quorate.TableFull):
        table.put("b", bytes(100))


def test_only_the_right_table_is_used(client: Client, log: str, name: str) -> None:
    assert client.describe_log(log).log.table is None
    with pytest.raises(quorate.LogExists):
        client.create_table(log, if_absent=True)
    other = client.table(name, incarnation=client.describe_log(name).log.incarnation + 1)
    for table, kind in (client.table(log), "INVALID"), (other, "LOG_RECREATED"):
        for call in partial(table.put, "k", "v"), partial(table.get, "k"), table.scan().collect, table.cached:
            with pytest.raises(quorate.Error) as raised:
                call()
            assert raised.value.kind == kind


def test_a_session_reads_its_own_writes(client: Client, name: str) -> None:
    session = client.session()
    for offset in range(6):
        session.table(name).put("k", "v")
        found = client.session(session.token).table(name).get("k")
        assert found.row is not None
        assert (found.row.offset, found.header.level) == (offset, "eventual")


def test_scans(table: Table) -> None:
    table.write(Record("v", key=key) for key in ["b", "ab", "aa", "c"])
    done = table.delete("c")
    with table.scan() as rows:
        assert rows.header is not None
        assert rows.header.bookmark == done.bookmark
        assert [row.key for row in rows.collect()] == [b"aa", b"ab", b"b"]
    assert [row.key for row in table.scan("a", max_rows=1)] == [b"aa"]
    assert [row.key for row in table.scan(from_key="ab", to_key="b")] == [b"ab"]
    assert shown(table.scan(from_offset=2)) == [(b"aa", b"v", 2), (b"c", None, 4)]


def test_a_follower_yields_only_differences_after_a_trim(client: Client, name: str, table: Table) -> None:
    # So many that the follower is still in its scan when the log is trimmed.
    table.write(Record("old", key=f"a{number:03}") for number in range(1000))
    with table.follow("a") as events:
        done = table.write([Record("new", key="a001"), Record(key="a002", deleted=True), Record("other", key="b")])
        client.trim_log(name, done.next_offset)
        assert [event.offset for event in islice(events, 1000) if isinstance(event, Row)] == list(range(1000))
        synced, rescan, changed, deleted, again = islice(events, 5)
        assert isinstance(synced, Synced)
        assert isinstance(changed, Row)
        assert isinstance(again, Synced)
        assert (rescan, changed.value, deleted) == (Rescan(), b"new", Deleted(b"a002", None))
        assert (synced.header.next_offset, again.header.next_offset, events.next_offset) == (1000, 1003, 1003)
        client.delete_log(name)
        with pytest.raises(quorate.LogNotFound):
            next(events)
    assert list(events) == []


def test_a_cancelled_wait_loses_no_event(cluster: Cluster, name: str) -> None:
    async def main() -> None:
        async with quorate.connect(*cluster.endpoints, timeout=60) as client, client.table(name).follow() as events:
            assert isinstance(await anext(events), Synced)
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(events), 0.02)
            await client.table(name).put("k", "v")
            await client.table(name).delete("k")
            assert isinstance(await anext(events), Row)
            assert await anext(events) == Deleted(b"k", 1)

    asyncio.run(main())


def test_a_cache_answers_only_what_it_can_prove(client: Client, name: str, table: Table) -> None:
    table.put("b", "outside")
    with table.cached("a") as cache:
        done = table.put("a", "inside")

        def is_local() -> bool:
            found = cache.get("a", level=quorate.Bounded(3600), bookmark=done.bookmark)
            assert found.row is not None
            return found.local

        until(is_local)
        assert cache.age is not None
        for found in cache.get("a", level="linearizable"), cache.get("b", level="eventual", at_least=done.position):
            assert (found.row is not None, found.local) == (True, False)
        client.delete_log(name)
        until(lambda: isinstance(cache.failure, quorate.LogNotFound))
    with pytest.raises(quorate.Closed):
        cache.get("a")
