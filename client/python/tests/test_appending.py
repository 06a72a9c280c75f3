"""Exactly once and in order, whatever happens to the nodes."""

from __future__ import annotations

import asyncio
import signal

import pytest

import quorate
from cluster import Cluster, MortalCluster


async def append_until(stop: asyncio.Event, client: quorate.Client, name: str) -> dict[bytes, int]:
    """Appends one record after the other, and returns their offsets."""
    found: dict[bytes, int] = {}
    while not stop.is_set():
        value = f"{name} {len(found)}"
        found[value.encode()] = (await client.append("l", value)).first_offset
    return found


async def produce_until(stop: asyncio.Event, client: quorate.Client) -> dict[bytes, int]:
    """Does the same with many appends on their way."""
    found: dict[bytes, int] = {}
    async with client.producer("l") as producer:
        while not stop.is_set():
            values = [f"produced {len(found) + n}" for n in range(100)]
            tickets = [await producer.append(value) for value in values]
            for value, ticket in zip(values, tickets, strict=True):
                found[value.encode()] = (await ticket).first_offset
    return found


async def follow(client: quorate.Client) -> list[bytes]:
    """Returns the records up to the one that ends the test."""
    seen: list[bytes] = []
    async with client.tail("l", from_offset=0) as records:
        async for record in records:
            assert record.offset == len(seen)
            if record.value == b"the end":
                break
            seen.append(record.value)
    return seen


def test_every_record_is_there_once_and_in_order_while_leaders_die(mortal: MortalCluster) -> None:
    async def run() -> None:
        async with quorate.connect(*mortal.endpoints, timeout=60) as client:
            await client.create_log("l")
            stop = asyncio.Event()
            writers = [asyncio.create_task(append_until(stop, client, f"caller {n}")) for n in range(8)]
            writers.append(asyncio.create_task(produce_until(stop, client)))
            tail = asyncio.create_task(follow(client))
            for how in signal.SIGKILL, signal.SIGTERM:
                leader = await asyncio.to_thread(mortal.leader, "l")
                await asyncio.to_thread(mortal.end, leader, how=how)
                # Until there is another one.
                await client.describe_log("l", level="linearizable")
                mortal.start(leader)
            stop.set()
            acknowledged = {}
            for found in await asyncio.gather(*writers):
                acknowledged.update(found)
            await client.append("l", "the end")
            seen = await tail
            assert {value: offset for offset, value in enumerate(seen)} == acknowledged
            assert len(seen) == len(acknowledged) > 100

    asyncio.run(run())


def test_a_producer_keeps_the_order(client: quorate.sync.Client, log: str) -> None:
    values = [str(n).encode() for n in range(20_000)]
    with client.producer(log, max_bytes_in_flight=50_000) as producer:
        tickets = [producer.append(value) for value in values]
    assert [record.value for record in client.read(log)] == values
    assert [ticket.result().first_offset for ticket in tickets] == list(range(20_000))


def test_a_producer_that_nobody_closed_delivers_before_its_client_ends(cluster: Cluster, log: str) -> None:
    with cluster.connect() as client:
        kept = client.producer(log)
        kept.append("kept")
        client.producer(log).append("dropped")
    with cluster.connect() as client:
        assert {record.value for record in client.read(log)} == {b"kept", b"dropped"}
    with pytest.raises(quorate.Closed):
        kept.append("too late")


def test_conditions(client: quorate.sync.Client, log: str) -> None:
    first = client.append(log, ["0", "1"], expected_offset=0)
    assert (first.first_offset, first.next_offset) == (0, 2)
    with pytest.raises(quorate.OffsetMismatch) as refused:
        client.append(log, "late", expected_offset=0)
    assert (refused.value.next_offset, refused.value.effect, refused.value.retryable) == (2, "NONE", False)
    with pytest.raises(quorate.Error, match="incarnation") as refused_too:
        client.append(log, "another log", incarnation=first.incarnation + 1)
    assert refused_too.value.kind == "LOG_RECREATED"


def test_only_the_last_writer_that_fenced_a_log_can_append(client: quorate.sync.Client, log: str) -> None:
    old, new = client.fence(log), client.fence(log)
    client.append(log, "by the new one", writer_epoch=new.writer_epoch)
    with pytest.raises(quorate.Fenced) as refused:
        client.append(log, "by the old one", writer_epoch=old.writer_epoch)
    assert (refused.value.effect, refused.value.writer_epoch) == ("NONE", new.writer_epoch)
    replaced = client.producer(log, writer_epoch=old.writer_epoch)
    ticket = replaced.append("by the old one")
    with pytest.raises(quorate.Fenced):
        ticket.result()
    assert [record.value for record in client.read(log)] == [b"by the new one"]


def test_an_append_waits_for_every_copy_if_told_so(mortal: MortalCluster) -> None:
    with quorate.sync.connect(*mortal.endpoints, timeout=60, ack="all") as client:
        client.create_log("l")
        client.append("l", "everywhere")
        mortal.end(3 if mortal.leader("l") != 3 else 1)
        with pytest.raises(quorate.DeadlineExceeded) as late:
            client.with_timeout(2).append("l", "on two disks")
        assert late.value.effect == "APPLIED"
        assert "not on disk in time on node" in str(late.value)
        client.with_ack("quorum").append("l", "on two disks, too")
        assert len(client.read("l").collect()) == 3


def test_a_receipt_names_the_voters_that_have_the_records(client: quorate.sync.Client, log: str) -> None:
    everywhere = client.with_ack("all")
    assert everywhere.append(log, "a").durable_on is None
    assert everywhere.append(log, "b", producer=("ab" * 16, 0), receipt=True).durable_on == [1, 2, 3]
    assert everywhere.append_multi([quorate.Part(log, "c")], receipt=True)[0].durable_on == [1, 2, 3]


def test_a_producer_returns_receipts_only_when_asked(client: quorate.sync.Client, log: str) -> None:
    with client.with_ack("all").producer(log) as producer:
        tickets = [
            producer.append("0", receipt=True),
            producer.append("1"),
            producer.append_batch("2", receipt=True),
        ]
    results = [(ticket.result().first_offset, ticket.result().durable_on) for ticket in tickets]
    assert results == [(0, [1, 2, 3]), (1, None), (2, [1, 2, 3])]
