"""Cancels the block of a lock that is lost. The blocking API has no counterpart."""

from __future__ import annotations

import asyncio
import sys

from .._native import Pending
from ._wait import wait


class Interruption:
    """Cancels the current task when `signal` arrives, as `asyncio.timeout` does at its deadline."""

    __slots__ = ("_earlier_requests", "_has_cancelled", "_task", "_watcher")

    def __init__(self, signal: Pending[bool]) -> None:
        task = asyncio.current_task()
        assert task is not None, "a coroutine that waits for the binding runs in a task"
        self._task = task
        self._has_cancelled = False
        if sys.version_info >= (3, 11):
            self._earlier_requests = task.cancelling()
        self._watcher = asyncio.create_task(self._cancel_at(signal))

    async def _cancel_at(self, signal: Pending[bool]) -> None:
        await wait(signal)
        self._has_cancelled = self._task.cancel()

    def end(self) -> bool:
        """Stops watching. Returns whether this has cancelled the task, and nothing else has."""
        self._watcher.cancel()
        if sys.version_info >= (3, 11) and self._has_cancelled:
            return self._task.uncancel() <= self._earlier_requests
        return self._has_cancelled
