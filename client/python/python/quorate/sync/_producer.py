# Made by make_sync.py. Change the file of the same name in aio.
"""Appending in order, with many appends in flight."""

from __future__ import annotations

from types import TracebackType

from .. import _native
from .._native import Appended
from ..results import Records
from ._wait import settle, wait


class Ticket:
    """The future result of an append, from `Producer.append`."""

    __slots__ = ("_ticket",)

    def __init__(self, ticket: _native.Ticket) -> None:
        self._ticket = ticket

    def result(self) -> Appended:
        """Waits until the records are on the disks of a majority, and returns where they are."""
        return wait(self._ticket.result())


class Producer:
    """Appends to one log, every record exactly once and in order. From `Client.producer`.

    You don't have to wait for an answer before the next append.

    >>> with client.producer("orders") as producer:
    ...     tickets = [producer.append(f"order {n}") for n in range(1000)]
    ...     producer.flush()
    >>> tickets[999].result()
    Appended(first_offset=999, next_offset=1000)

    If an append fails, all later ones fail, too, because the order could change otherwise. Open another producer then,
    and look at the `effect` of the errors to find out what to append again.
    """

    __slots__ = ("_producer",)

    def __init__(self, producer: _native.Producer) -> None:
        self._producer = producer

    def __enter__(self) -> Producer:
        wait(self._producer.open())
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if kind is None:
            self.close()
        else:
            settle(self._producer.close(), kind)

    def append(self, records: Records, *, receipt: bool = False) -> Ticket:
        """Accepts one record or several, which get consecutive offsets, and returns a ticket for the result.

        Waits only if too many bytes are in flight. With `receipt`, the result names the voters that have the records
        on disk.

        >>> with client.with_ack("all").producer("orders") as producer:
        ...     ticket = producer.append("tea", receipt=True)
        >>> (ticket.result()).durable_on
        [1, 2, 3]
        """
        ticket = self._producer.append(records, False, receipt)
        if isinstance(ticket, _native.Pending):
            ticket = wait(ticket)
        return Ticket(ticket)

    def append_batch(self, records: Records, *, receipt: bool = False) -> Ticket:
        """Accepts records as a separate batch, which gets the next sequence.

        With this, a program can copy an input exactly once, even if it crashes and runs again: it divides the input
        into the same batches every time, and appends them under the same id from sequence 0.

        >>> for attempt in range(2):
        ...     id = "67e55044-10b1-426f-9247-bb680e5fe0c8"
        ...     with client.producer("orders", resume=(id, 0)) as producer:
        ...         for batch in ["line 1", "line 2"], ["line 3"]:
        ...             ticket = producer.append_batch(batch)
        ...             print(ticket.result(), producer.was_there(ticket.result()))
        Appended(first_offset=0, next_offset=2) False
        Appended(first_offset=2, next_offset=3) False
        Appended(first_offset=0, next_offset=2) True
        Appended(first_offset=2, next_offset=3) True

        A batch so old that the log has forgotten its offsets raises an error with the kind `"SEQUENCE_STALE"` and the
        effect `"APPLIED"`. The producer continues.
        """
        ticket = self._producer.append(records, True, receipt)
        if isinstance(ticket, _native.Pending):
            ticket = wait(ticket)
        return Ticket(ticket)

    def flush(self) -> None:
        """Waits until all earlier appends are answered. Raises an error if one of them has failed."""
        wait(self._producer.flush())

    def close(self) -> None:
        """Waits until all earlier appends are answered, and closes the producer."""
        wait(self._producer.close())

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
