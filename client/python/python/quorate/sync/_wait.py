"""Waiting for results in a thread that blocks."""

from __future__ import annotations

from contextlib import suppress
from typing import TypeVar

from .._native import Pending
from ..errors import Error

T = TypeVar("T")

# After Ctrl-C, what was appended gets this long to arrive.
GRACE = 0.05


def wait(pending: Pending[T]) -> T:
    """Returns the result of a call. Ctrl-C ends the wait, not the call."""
    return pending.wait()


def settle(pending: Pending[None], error: type[BaseException], grace: float = GRACE) -> None:
    """Waits for an object to close after an error in its `with` block. That first error is the one reported."""
    if issubclass(error, Exception):
        with suppress(Error):
            pending.wait()
    else:
        pending.settle(grace)
