# Made by make_sync.py. Change the file of the same name in aio.
"""Scanning and following tables."""

from __future__ import annotations

from collections import deque
from typing import Any, Generic, TypeVar, cast

from .._native import Pending, Stream
from .._notices import Notices
from ..results import ReadHeader
from ..tables import Event, Row, Synced
from ._wait import wait

T = TypeVar("T")
S = TypeVar("S", bound="Steps[Any]")


class Steps(Generic[T]):
    """The events of a stream that the client receives ahead of the program."""

    __slots__ = ("_closed", "_header", "_next_offset", "_notices", "_pending", "_ready", "_started", "_stream")

    def __init__(self, stream: Stream, notices: Notices | None = None) -> None:
        self._stream = stream
        self._notices = notices
        self._ready: deque[tuple[object, int | None]] = deque()
        # Kept until its result is in `_ready`, so that no event is lost when Ctrl-C ends a wait.
        self._pending: Pending[list[tuple[object, int | None]]] | None = None
        self._header: ReadHeader | None = None
        self._next_offset: int | None = None
        self._started = False
        self._closed = False

    def __enter__(self: S) -> S:
        try:
            if not self._started:
                self._receive()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self: S) -> S:
        return self

    def __next__(self) -> T:
        while not self._ready:
            if self._closed:
                raise StopIteration
            self._receive()
        event, self._next_offset = self._ready.popleft()
        if isinstance(event, Synced):
            self._header = event.header
        self._take_headers()
        return cast(T, event)

    def _receive(self) -> None:
        pending = self._pending = self._pending or self._stream.more()
        steps = wait(pending)
        # Another waiter may have taken them.
        if self._pending is pending:
            self._pending = None
            self._started = True
            self._closed = not steps
            self._ready.extend(step for step in steps if step[0] is not None)
            self._take_headers()
        if self._notices is not None:
            self._notices.warn()

    def _take_headers(self) -> None:
        while self._ready and isinstance(header := self._ready[0][0], ReadHeader):
            self._header, self._next_offset = header, self._ready.popleft()[1]

    def close(self) -> None:
        """Ends it early. A `with` block does this at its end."""
        self._stream.close()
        self._pending, self._closed = None, True
        self._ready.clear()


class Events(Steps[T]):
    """What a `Scanner` and a `Follower` have in common."""

    __slots__ = ()

    @property
    def header(self) -> ReadHeader | None:
        """Which state of the table the rows show, and how old it was. `None` before the start."""
        return self._header


class Scanner(Events[Row]):
    """The rows of a scan, from `Table.scan`. Iterate over it. No row is lost when Ctrl-C ends a wait.

    All rows are from one state, which only one node holds, for at most five minutes. So a broken stream is not resumed:
    it raises a retryable error.
    """

    __slots__ = ()

    def collect(self) -> list[Row]:
        """Returns all rows at once. They have to fit into memory."""
        return [row for row in self]


class Follower(Events[Event]):
    """The events of a table, from `Table.follow`. Iterate over it. No event is lost when Ctrl-C ends a wait."""

    __slots__ = ()

    @property
    def next_offset(self) -> int | None:
        """The events so far give the table as of this offset. `None` during a scan."""
        return self._next_offset
