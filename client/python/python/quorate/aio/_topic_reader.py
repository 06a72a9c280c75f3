"""Reading, following and scanning all partitions of a topic."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncIterator

from .._native import Batch, ReadRecord, Stream
from ..tables import Row
from ._rows import Steps


class TopicReader:
    """The records of `Client.read_topic` or `Client.tail_topic`. It yields pairs of a partition and a record.

    Each partition's records are in order. No record is lost or repeated when a wait is cancelled, a node dies or a
    leader changes. A `with` block waits for the start, and ends it early.
    """

    __slots__ = ("_events", "_gaps", "_records")

    def __init__(self, stream: Stream) -> None:
        self._events: Steps[tuple[int, Batch | range]] = Steps(stream)
        self._records: deque[tuple[int, ReadRecord]] = deque()
        self._gaps: list[tuple[int, range]] = []

    async def __aenter__(self) -> TopicReader:
        await self._events.__aenter__()
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def __aiter__(self) -> TopicReader:
        return self

    async def __anext__(self) -> tuple[int, ReadRecord]:
        while not self._records:
            partition, batch = await self._next_batch()
            self._records.extend((partition, record) for record in batch)
        return self._records.popleft()

    async def _next_batch(self) -> tuple[int, Batch]:
        while True:
            partition, event = await anext(self._events)
            if isinstance(event, Batch):
                return partition, event
            self._gaps.append((partition, event))

    async def batches(self) -> AsyncIterator[tuple[int, Batch]]:
        """Yields pairs of a partition and a batch, which is faster. It can't follow a loop that stopped in a batch."""
        if self._records:
            raise RuntimeError("a loop over the records has stopped within a batch; continue with that loop")
        while True:
            try:
                batch = await self._next_batch()
            except StopAsyncIteration:
                return
            yield batch

    async def collect(self) -> list[tuple[int, ReadRecord]]:
        """Returns all records at once. They have to fit into memory. A tail has no end, so this is for reads."""
        return [pair async for pair in self]

    @property
    def gaps(self) -> list[tuple[int, range]]:
        """Partitions and offsets of records that were trimmed before the tail got to them. Only with `skip_trimmed`."""
        return list(self._gaps)

    def close(self) -> None:
        """Ends it early."""
        self._events.close()
        self._records.clear()


class TopicScanner(Steps[tuple[int, Row]]):
    """The rows of `Client.scan_topic`. It yields pairs of a partition and a row.

    Each partition is read at its own moment. As with a `Scanner`, a broken stream raises a retryable error.
    """

    __slots__ = ()

    async def collect(self) -> list[tuple[int, Row]]:
        """Returns all rows at once. They have to fit into memory."""
        return [pair async for pair in self]
