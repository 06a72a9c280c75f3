"""Calls that cover a whole topic, and the warnings of those that don't. The conformance scenarios have more."""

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


def first_delivery(client: Client, topic: str) -> None:
    with client.consume(topic, "c") as deliveries:
        next(deliveries)


ONE_PARTITION: list[tuple[Callable[[Client, str], object], str]] = [
    (lambda client, topic: client.read(topic).collect(), "read_topic"),
    (lambda client, topic: next(client.tail(topic, from_offset=0)), "tail_topic"),
    (lambda client, topic: client.table(topic).scan().collect(), "scan_topic"),
    (lambda client, topic: next(client.table(topic).follow()), "scan_topic"),
    (lambda client, topic: client.table(topic).cached().close(), "scan_topic"),
    (lambda client, topic: client.cursors(topic), "list_cursors"),
    (first_delivery, "consume_topic"),
]


@pytest.mark.parametrize(("call", "instead"), ONE_PARTITION)
def test_a_call_that_means_partition_0_warns_once_at_the_line_of_the_program(
    client: Client, topic: str, call: Callable[[Client, str], object], instead: str
) -> None:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        call(client.single_logs(), topic)
        assert not caught
        call(client, topic)
        call(client, topic)
    (warning,) = caught
    assert (warning.category, warning.filename) == (quorate.TopicWarning, __file__)
    assert "has 2 partitions" in str(warning.message)
    assert instead in str(warning.message)


def test_a_table_that_names_partition_0_does_not_warn(client: Client, topic: str) -> None:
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
