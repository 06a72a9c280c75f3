"""Locks: taking turns, losing one, and giving up the wait."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

import quorate
from cluster import Cluster
from quorate.sync import Client


def evict(client: Client, name: str) -> None:
    client.move_cursor(f"_locks/{name}", "lock", "oldest")


def test_holders_take_turns_with_rising_tokens(client: Client, log: str) -> None:
    def take() -> int:
        with client.lock(log) as second:
            return second.token

    with ThreadPoolExecutor() as threads:
        with client.lock(log, holder="first") as first:
            waiter = threads.submit(take)
            with pytest.raises(quorate.LockTaken) as taken, client.lock(log, wait=0.05):
                pass
            assert (taken.value.holder, taken.value.token) == ("first", first.token)
            with pytest.raises(quorate.Invalid, match="one `with` block"), first:
                pass
            first.check()
            assert (first.wait_lost(0), waiter.done()) == (False, False)
        assert waiter.result() > first.token
    assert (first.lost, first.wait_lost()) == (False, True)
    with pytest.raises(quorate.Closed):
        first.check()


def test_an_error_in_the_block_frees_the_lock(client: Client, log: str) -> None:
    with pytest.raises(KeyboardInterrupt), client.lock(log):
        raise KeyboardInterrupt
    with client.lock(log, wait=10):
        pass


def test_a_loss_is_signalled_and_raised_at_the_end_of_the_block(client: Client, log: str) -> None:
    def hold() -> None:
        with client.lock(log, lease=2) as lock:
            evict(client, log)
            assert (lock.wait_lost(60), lock.lost) == (True, True)

    with pytest.raises(quorate.LockLost) as lost:
        hold()
    assert isinstance(lost.value.__cause__, quorate.ClaimLost)


@pytest.mark.parametrize("cancels", [True, False])
def test_a_loss_cancels_the_block(cluster: Cluster, client: Client, log: str, cancels: bool) -> None:
    finished = []

    async def hold() -> None:
        async with quorate.connect(cluster.endpoints) as own, own.lock(log, lease=2, cancel_on_loss=cancels) as lock:
            evict(client, log)
            await lock.wait_lost()
            await asyncio.sleep(60 if cancels else 0.01)
            finished.append(True)

    with pytest.raises(quorate.LockLost):
        asyncio.run(hold())
    assert bool(finished) != cancels


def test_a_cancelled_wait_leaves_the_lock_free(cluster: Cluster, client: Client, log: str) -> None:
    async def hold(own: quorate.Client) -> None:
        async with own.lock(log, lease=3600):
            await asyncio.Event().wait()

    async def cancel_after(seconds: float) -> None:
        async with quorate.connect(cluster.endpoints) as own:
            await own.describe_log(log)
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(hold(own), seconds)

    # The cancellations meet different steps of taking the lock.
    for step in range(12):
        asyncio.run(cancel_after(0.0005 * 1.5**step))
        with client.lock(log, wait=10):
            pass


def test_closing_the_client_ends_a_wait_but_not_a_hold(cluster: Cluster, client: Client, log: str) -> None:
    async def run() -> None:
        own = quorate.connect(cluster.endpoints)
        async with own.lock(log) as held:
            waiting = asyncio.create_task(own.lock(log).__aenter__())
            await asyncio.sleep(0)
            await own.close()
            with pytest.raises(quorate.Closed):
                await waiting
            held.check()

    asyncio.run(run())
    with client.lock(log, wait=0):
        pass
