"""The example in docs/applications/locks.md."""

from collections.abc import Awaitable, Callable

import quorate


async def with_lock(client: quorate.Client, name: str, step: Callable[[int], Awaitable[bool]]) -> None:
    """Repeats a step while it holds the lock. A loss cancels the step, and raises `quorate.LockLost`."""
    async with client.lock(name) as lock:
        while await step(lock.token):
            lock.check()
