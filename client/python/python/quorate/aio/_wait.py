"""Waiting for results in an event loop."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import TypeVar
from weakref import WeakKeyDictionary

from .._native import Loop, Pending
from ..errors import Error

T = TypeVar("T")

# After a cancellation or Ctrl-C, what was appended gets this long to arrive.
GRACE = 0.05

_loops: WeakKeyDictionary[asyncio.AbstractEventLoop, Loop] = WeakKeyDictionary()


def _open(loop: asyncio.AbstractEventLoop) -> Loop:
    # A closed loop may still be the key of futures that nobody will ever get a result for.
    for old in [old for old in _loops if old.is_closed()]:
        del _loops[old]
    results = _loops[loop] = Loop()
    loop.add_reader(results.fileno(), results.deliver)
    return results


async def wait(pending: Pending[T]) -> T:
    """Returns the result of a call. Cancelling this does not stop the call."""
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()
    pending.tell(_loops.get(loop) or _open(loop), future)
    return await future


async def settle(pending: Pending[None], error: type[BaseException], grace: float = GRACE) -> None:
    """Waits for an object to close after an error in its `with` block. That first error is the one reported."""
    interrupted = not issubclass(error, Exception)
    with suppress(Error, asyncio.TimeoutError):
        await asyncio.wait_for(wait(pending), grace if interrupted else None)
