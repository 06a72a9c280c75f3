# Made by make_sync.py. Change the file of the same name in aio.
"""Reading and following logs."""

from __future__ import annotations

from collections.abc import Iterator
from types import TracebackType

from .._native import Batch, Feed, ReadRecord
from .._notices import Notices
from ..results import ReadHeader
from ._wait import wait


class Reader:
    """The records of a read or a tail, from `Client.read` and `Client.tail`. Iterate over it.

    It starts with the first record that you ask for, or with `with`, which also ends it early. Records are
    received ahead of the loop. None is lost or repeated when Ctrl-C ends a wait, a node dies or a leader changes.

    >>> client.append("orders", ["first", "second"])
    Appended(first_offset=0, next_offset=2)
    >>> for record in client.read("orders"):
    ...     print(record.offset, record.value)
    0 b'first'
    1 b'second'
    """

    __slots__ = ("_feed", "_notices", "_take")

    def __init__(self, feed: Feed, notices: Notices) -> None:
        self._feed = feed
        self._notices = notices
        self._take = feed.take

    def _more(self) -> bool:
        more = wait(self._feed.more())
        self._notices.warn()
        return more

    def __enter__(self) -> Reader:
        self._more()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._feed.close()

    def __iter__(self) -> Reader:
        return self

    def __next__(self) -> ReadRecord:
        while (record := self._take()) is None:
            if not self._more():
                raise StopIteration
        return record

    def batches(self) -> Iterator[Batch]:
        """Yields the records in batches, which is several times as fast.

        >>> client.append("orders", ["first", "second"])
        Appended(first_offset=0, next_offset=2)
        >>> for batch in client.read("orders").batches():
        ...     print(batch.first_offset, batch.values())
        0 [b'first', b'second']
        """
        while True:
            batch = self._feed.take_batch()
            if batch is not None:
                yield batch
            elif not self._more():
                return

    def collect(self) -> list[ReadRecord]:
        """Returns all records at once. They have to fit into memory. A tail has no end, so this is for reads.

        >>> client.append("orders", ["first", "second", "third"])
        Appended(first_offset=0, next_offset=3)
        >>> [record.value for record in client.read("orders", last=2).collect()]
        [b'second', b'third']
        """
        records = []
        for batch in self.batches():
            records.extend(batch.records())
        return records

    @property
    def header(self) -> ReadHeader | None:
        """Which state of the log the records show, and how old it was. A tail gets a new header every second, also when
        nothing is appended. `None` before the start."""
        return self._feed.header

    @property
    def age(self) -> float | None:
        """An upper bound on the current age of a tail's view, in seconds. `None` if that is unknown."""
        return self._feed.age

    @property
    def next_offset(self) -> int | None:
        """The offset after the last record that was taken. Store it with your results: `from_offset` continues there
        after a restart. `None` before the first record of a read."""
        return self._feed.next_offset

    @property
    def bookmark(self) -> str | None:
        """Includes the newest header and every record that was taken. Pass it to a later read of this log, at any site,
        that must not go back in time. `None` before the start."""
        header = self.header
        return None if header is None else f"{header.incarnation}:{max(header.next_offset, self.next_offset or 0)}"

    @property
    def gaps(self) -> list[range]:
        """Offsets of records that were trimmed before the tail got to them. Only with `skip_trimmed`."""
        return [range(start, end) for start, end in self._feed.gaps]
