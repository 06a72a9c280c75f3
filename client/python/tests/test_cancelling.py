"""Cancelling a task cancels the wait, and nothing else."""

from __future__ import annotations

import asyncio
import time

import pytest

import quorate
from cluster import Cluster


def test_a_cancelled_append_is_appended(cluster: Cluster, log: str) -> None:
    async def run() -> list[bytes]:
        async with quorate.connect(*cluster.endpoints) as client:
            tasks = [asyncio.create_task(client.append(log, str(n))) for n in range(100)]
            await asyncio.sleep(0)
            for task in tasks:
                task.cancel()
            results = await asyncio.gather(*tasks, return_exceptions=True)
            # On a busy machine, an append can finish before its task begins to wait.
            unfinished = {type(result) for result in results} - {quorate.Appended}
            assert unfinished == {asyncio.CancelledError}, results
        async with quorate.connect(*cluster.endpoints) as client:
            return [record.value async for record in client.read(log)]

    assert sorted(asyncio.run(run())) == sorted(str(n).encode() for n in range(100))


def test_a_cancelled_tail_loses_nothing(cluster: Cluster, log: str) -> None:
    async def run() -> list[int]:
        seen: list[int] = []
        async with quorate.connect(*cluster.endpoints) as client:
            writer = asyncio.create_task(write(client))
            records = client.tail(log, from_offset=0)
            while len(seen) < 300:
                try:
                    record = await asyncio.wait_for(anext(records), 0.001)
                    seen.append(record.offset)
                except asyncio.TimeoutError:
                    pass
            await writer
        return seen

    async def write(client: quorate.Client) -> None:
        for n in range(300):
            await client.append(log, str(n))

    assert asyncio.run(asyncio.wait_for(run(), 60)) == list(range(300))


def test_a_deadline_of_asyncio_ends_the_wait(silent: str) -> None:
    async def run() -> float:
        async with quorate.connect(silent, timeout=1) as client:
            began = time.monotonic()
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(client.append("l", "x"), 0.1)
            return time.monotonic() - began

    # Less than the call's own limit.
    assert asyncio.run(run()) < 0.9
