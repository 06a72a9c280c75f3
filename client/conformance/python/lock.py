"""The example in docs/applications/locks.md."""

import asyncio
import json
import time
from collections.abc import Awaitable, Callable

import quorate


async def with_lock(client: quorate.Client, name: str, step: Callable[[int], Awaitable[bool]]) -> None:
    """Repeats a step while it holds the lock."""
    log = f"_locks/{name}"
    await client.create_log(log, if_absent=True)
    while True:
        claimed = await client.claim(log, "lock", create="ordered")
        if claimed.claim is not None:
            break
        await asyncio.sleep(0.25)
    token = (await client.fence(log, min_epoch=int(time.time() * 1000) + claimed.claim)).writer_epoch
    held = claimed.acknowledgement(lease=30, state=json.dumps({"token": token, "lease_ms": 30_000}))
    await client.acknowledge(held)
    while await step(token):
        await client.acknowledge(held)
    await client.acknowledge(claimed.acknowledgement(release=True, state=""))
