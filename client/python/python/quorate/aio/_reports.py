"""A consumer's callbacks. They run where the program waits, so that no task of the SDK needs the interpreter."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import TypeVar

from .. import _native
from ._wait import wait

T = TypeVar("T")


class Reports:
    """Passes what a consumer reports to the program's callbacks."""

    __slots__ = ("_callbacks", "_consumer")

    def __init__(self, consumer: _native.Consumer, **callbacks: Callable[..., object] | None) -> None:
        for name, callback in callbacks.items():
            if callback is not None and not callable(callback):
                raise TypeError(f"{name} must be a function, not {type(callback).__name__}")
        self._consumer = consumer
        self._callbacks = callbacks

    async def deliver(self) -> None:
        """Calls the callbacks for everything that was reported so far."""
        while (report := self._consumer.report()) is not None:
            name, arguments = report
            if (callback := self._callbacks.get(name)) is not None:
                result = callback(*arguments)
                # asyncio only
                if inspect.isawaitable(result):
                    await result
                # end

    async def during(self, call: _native.Pending[T]) -> T:
        """Returns the result of a call, and delivers reports while it waits."""
        while (change := self._consumer.during(call)) is not None:
            await wait(change)
            await self.deliver()
        return await wait(call)
