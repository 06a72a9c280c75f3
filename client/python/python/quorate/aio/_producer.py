"""Appending in order, with many appends in flight."""

from __future__ import annotations

from collections.abc import Generator
from types import TracebackType
from typing import Any

from .. import _native
from .._native import Appended
from ..results import Records
from ._wait import settle, wait


class Ticket:
    """The future result of an append, from `Producer.append`."""

    __slots__ = ("_ticket",)

    def __init__(self, ticket: _native.Ticket) -> None:
        self._ticket = ticket

    async def result(self) -> Appended:
        """Waits until the records are on the disks of a majority, and returns where they are."""
        return await wait(self._ticket.result())

    # asyncio only
    def __await__(self) -> Generator[Any, None, Appended]:
        """Does the same as `result()`."""
        return wait(self._ticket.result()).__await__()

    # end


class Producer:
    """Appends to one log, every record exactly once and in order. From `Client.producer`.

    You don't have to wait for an answer before the next append.

    >>> async with client.producer("orders") as producer:
    ...     tickets = [await producer.append(f"order {n}") for n in range(1000)]
    ...     await producer.flush()
    >>> await tickets[999].result()
    Appended(first_offset=999, next_offset=1000)

    If an append fails, all later ones fail, too, because the order could change otherwise. Open another producer then,
    and look at the `effect` of the errors to find out what to append again.
    """

    __slots__ = ("_producer",)

    def __init__(self, producer: _native.Producer) -> None:
        self._producer = producer

    async def __aenter__(self) -> Producer:
        await wait(self._producer.open())
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if kind is None:
            await self.close()
        else:
            await settle(self._producer.close(), kind)

    async def append(self, records: Records, *, receipt: bool = False) -> Ticket:
        """Accepts one record or several, which get consecutive offsets, and returns a ticket for the result.

        Waits only if too many bytes are in flight. With `receipt`, the result names the voters that have the records
        on disk.

        >>> async with client.with_ack("all").producer("orders") as producer:
        ...     ticket = await producer.append("tea", receipt=True)
        >>> (await ticket.result()).durable_on
        [1, 2, 3]
        """
        ticket = self._producer.append(records, False, receipt)
        if isinstance(ticket, _native.Pending):
            ticket = await wait(ticket)
        return Ticket(ticket)

    async def append_batch(self, records: Records, *, receipt: bool = False) -> Ticket:
        """Accepts records as a separate batch, which gets the next sequence.

        With this, a program can copy an input exactly once, even if it crashes and runs again: it divides the input
        into the same batches every time, and appends them under the same id from sequence 0.

        >>> for attempt in range(2):
        ...     id = "67e55044-10b1-426f-9247-bb680e5fe0c8"
        ...     async with client.producer("orders", resume=(id, 0)) as producer:
        ...         for batch in ["line 1", "line 2"], ["line 3"]:
        ...             ticket = await producer.append_batch(batch)
        ...             print(await ticket.result(), producer.was_there(await ticket.result()))
        Appended(first_offset=0, next_offset=2) False
        Appended(first_offset=2, next_offset=3) False
        Appended(first_offset=0, next_offset=2) True
        Appended(first_offset=2, next_offset=3) True

        A batch so old that the log has forgotten its offsets raises an error with the kind `"SEQUENCE_STALE"` and the
        effect `"APPLIED"`. The producer continues.
        """
        ticket = self._producer.append(records, True, receipt)
        if isinstance(ticket, _native.Pending):
            ticket = await wait(ticket)
        return Ticket(ticket)

    async def flush(self) -> None:
        """Waits until all earlier appends are answered. Raises an error if one of them has failed."""
        await wait(self._producer.flush())

    async def close(self) -> None:
        """Waits until all earlier appends are answered, and closes the producer."""
        await wait(self._producer.close())

    def was_there(self, appended: Appended) -> bool:
        """Returns whether an earlier run of the program has appended these records."""
        return self._producer.was_there(appended)

    @property
    def id(self) -> str | None:
        """Its id, 32 hex digits. `None` before it is open."""
        return self._producer.id

    @property
    def incarnation(self) -> int | None:
        """The incarnation of the log that it appends to. `None` before it is open."""
        return self._producer.incarnation

    @property
    def next_sequence(self) -> int | None:
        """The sequence after the last acknowledged batch. `None` before it is open."""
        return self._producer.next_sequence
