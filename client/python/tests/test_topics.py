"""Calls that cover a whole topic, and the refusals of those that can't. The conformance scenarios have more."""

from __future__ import annotations

import asyncio
import warnings
from collections.abc import Callable
from datetime import datetime

import pytest

import quorate
from cluster import Cluster

Client = quorate.sync.Client


@pytest.fixture
def topic(client: Client, log: str) -> str:
    """A compacted topic with the row "bob" in partition 0, and "ada" in partition 1."""
    name = f"{log}.topic"
    client.create_topic(name, partitions=2, settings={"cleanup.policy": "compact"})
    for key in "ada", "bob":
        client.table(name).put(key, "first")
    return name


def test_a_version_matches_only_its_own_row(client: Client, topic: str) -> None:
    table = client.table(topic)
    version = table.get("ada").version
    assert version is not None
    for other in version.removesuffix("-1"), table.get("nobody").version:
        with pytest.raises(quorate.KeyMismatch):
            table.put("ada", "stale", if_version=other)
    with pytest.raises(quorate.Invalid):
        table.put("ada", "stale", if_version="41")
    table.put("ada", "second", if_version=version)
    with pytest.raises(quorate.KeyMismatch):
        table.delete("ada", if_version=version)


def test_a_session_reads_its_write_to_another_partition(client: Client, topic: str) -> None:
    session = client.session()
    session.table(topic).put("ada", "second")
    found = session.table(topic).get_many(["ada", "bob"])
    assert [row.value for row in found.rows] == [b"second", b"first"]


def test_a_write_to_several_partitions_is_refused_and_changes_nothing(client: Client, topic: str) -> None:
    with pytest.raises(quorate.Invalid, match="nothing is atomic across partitions") as raised:
        client.table(topic).write({"key": key, "value": "second"} for key in ["ada", "bob"])
    assert raised.value.effect == "NONE"
    assert [row.value for _, row in client.scan_topic(topic)] == [b"first", b"first"]


def test_a_scan_takes_a_range_a_direction_and_a_limit(client: Client, topic: str) -> None:
    client.table(topic).put("cy", "first")
    rows = client.scan_topic(topic, to_key="c", reverse=True, max_rows=1, keys_only=True).collect()
    assert [(partition, row.key, row.value) for partition, row in rows] == [(0, b"bob", b"")]


def test_a_read_takes_the_last_records_of_each_partition(client: Client, topic: str) -> None:
    client.table(topic).put("bob", "second")
    batches = client.read_topic(topic, last=1).batches()
    assert [(partition, batch.values()) for partition, batch in batches] == [(0, [b"second"]), (1, [b"first"])]


def test_a_cancelled_wait_of_a_tail_loses_no_record(cluster: Cluster, topic: str) -> None:
    async def main() -> None:
        async with quorate.connect(*cluster.endpoints) as client, client.tail_topic(topic) as records:
            waiting = asyncio.ensure_future(anext(records))
            await asyncio.sleep(0)
            waiting.cancel()
            await client.table(topic).put("ada", "second")
            partition, record = await anext(records)
            assert (partition, record.value) == (1, b"second")

    asyncio.run(main())


def test_a_lost_partition_is_named_instead_of_left_out(client: Client, topic: str) -> None:
    client.delete_log(f"{topic}/1")
    with pytest.raises(quorate.LogNotFound, match="partition 1"):
        client.topic_lag(topic)
    with pytest.raises(quorate.LogNotFound, match="partition 1"):
        client.read_topic(topic).collect()
    with pytest.warns(quorate.TopicWarning, match=r"partitions \[1\]"):
        assert client.table(topic).get("bob").unanswered == [1]


def produce(client: Client, topic: str) -> None:
    with client.producer(topic) as producer:
        producer.append({"key": "bob", "value": "second"}).result()


def first_delivery(client: Client, topic: str) -> None:
    with client.consume(topic, "c") as deliveries:
        next(deliveries)


REFUSED: dict[str, Callable[[Client, str], object]] = {
    "read": lambda client, topic: client.read(topic).collect(),
    "tail": lambda client, topic: next(client.tail(topic, from_offset=0)),
    "scan": lambda client, topic: client.table(topic).scan().collect(),
    "follow": lambda client, topic: next(client.table(topic).follow()),
    "cached": lambda client, topic: client.table(topic).cached().close(),
    "move to an offset": lambda client, topic: client.move_cursor(topic, "c", 1),
    "cursors": lambda client, topic: client.cursors(topic),
    "cursor": lambda client, topic: client.cursor(topic, "c"),
    "preview": lambda client, topic: client.set_retention(topic, quorate.Retention(max_records=1), dry_run=True),
    "append": lambda client, topic: client.append(topic, {"key": "bob", "value": "second"}),
    "append_multi": lambda client, topic: client.append_multi([quorate.Part(topic, {"key": "bob", "value": "third"})]),
    "producer": produce,
    "trim_log": lambda client, topic: client.trim_log(topic, 1),
}


def test_every_call_that_takes_a_name_covers_all_partitions_or_is_refused(client: Client, topic: str) -> None:
    for name, call in REFUSED.items():
        with pytest.raises(quorate.Invalid, match=r"partition|topic") as raised:
            call(client, topic)
        assert raised.value.effect == "NONE", name
        call(client.single_logs(), topic)

    def logs() -> list[quorate.LogInfo]:
        return [client.describe_log(name).log for name in (topic, f"{topic}/1")]

    def cursors() -> list[quorate.CursorInfo]:
        return [listed.cursor for listed in client.list_cursors(topic=topic, cursor="all")]

    client.move_cursor(topic, "all", "end")
    assert [cursor.behind_records for cursor in cursors()] == [0, 0]
    client.hold(topic, "all", max_bytes=1 << 20)
    assert [cursor.hold and cursor.hold.max_bytes for cursor in cursors()] == [1 << 20] * 2
    assert client.delete_cursor(topic, "all")
    assert cursors() == []

    client.set_retention(topic, quorate.Retention(max_records=100))
    client.set_table_limits(topic, quorate.TableLimits(max_bytes=1 << 20))
    client.set_default_ttl(topic, 3600)
    client.set_read_level(topic, "linearizable")
    epoch = client.fence(topic).writer_epoch
    for log in logs():
        assert log.retention is not None
        assert log.table is not None
        assert (log.retention.max_records, log.level, log.writer_epoch) == (100, "linearizable", epoch)
        assert (log.table.limits.max_bytes, log.table.default_ttl) == (1 << 20, 3600)

    client.delete_log(topic)
    assert list(client.list_logs(topic)) == []


def test_an_append_without_keys_is_refused_only_with_an_expected_offset(client: Client, log: str) -> None:
    topic = f"{log}.plain"
    client.create_topic(topic, partitions=2)
    with pytest.raises(quorate.Invalid, match=r"partition|topic"):
        client.append(topic, "refused", expected_offset=0)
    client.append(topic, "accepted")
    assert [(partition, record.value) for partition, record in client.read_topic(topic)] == [(0, b"accepted")]


def test_a_producer_with_the_epoch_of_a_fence_appends_to_all_partitions(client: Client, topic: str) -> None:
    epoch = client.fence(topic).writer_epoch
    with client.topic_producer(topic, writer_epoch=epoch) as producer:
        sent = [producer.send("second", key=key) for key in ("bob", "ada")]
    assert [(one.partition, one.result().first_offset) for one in sent] == [(0, 1), (1, 1)]
    with pytest.raises(quorate.Fenced):
        client.table(topic).put("ada", "late")


def test_a_plain_worker_warns_once_at_the_line_of_the_program(client: Client, topic: str) -> None:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        first_delivery(client.single_logs(), topic)
        assert not caught
        first_delivery(client, topic)
        first_delivery(client, topic)
    (warning,) = caught
    assert (warning.category, warning.filename) == (quorate.TopicWarning, __file__)
    assert "has 2 partitions" in str(warning.message)
    assert "consume_topic" in str(warning.message)


def test_a_table_that_names_partition_0_scans_only_that(client: Client, topic: str) -> None:
    assert [row.key for row in client.table(topic, partition=0).scan()] == [b"bob"]


@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.create_topic("t", settings={"retention": 1}),
        lambda client: client.table("t", partition=10_000),
        lambda client: client.read_topic("t", last=1, from_timestamp_ms=1),
        lambda client: client.tail_topic("t", from_oldest=True, last=1),
        lambda client: client.scan_topic("t", max_rows=0),
        lambda client: client.rewind_topic("t", "c", "start"),
        lambda client: client.rewind_topic("t", "c", datetime(2030, 1, 1)),
        lambda client: next(client.list_cursors("t", topic="t")),
    ],
)
def test_a_bad_argument_is_refused(client: Client, call: Callable[[Client], object]) -> None:
    with pytest.raises(quorate.Invalid):
        call(client)
