"""Working on records."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import TracebackType

from .. import _native
from .._native import Appended, Batch, ReadRecord
from .._notices import Notices
from ..results import DeadLetter, Missed, Records
from ._reports import Reports
from ._wait import settle, wait


def _describe(error: str | BaseException) -> str:
    if isinstance(error, BaseException):
        error = f"{type(error).__name__}: {error}".removesuffix(": ")
    # A message may quote a file name or an input that is not valid Unicode.
    return str(error).encode(errors="backslashreplace").decode()


class Delivery:
    """Records to work on, from a `Consumer`. Iterate over it, or take its `batch`.

    A loop over it stops before the next record when the claim is `lost`. On an ordered cursor, it also stops when a
    record is given back, because the later ones come again. On a shared cursor, it stops once the claim has taken a
    second, and idle workers get the records that it has not reached. `done` and `append` then cover only the others.
    """

    __slots__ = ("_delivery", "_reports")

    def __init__(self, delivery: _native.Delivery, reports: Reports) -> None:
        self._delivery = delivery
        self._reports = reports

    def __iter__(self) -> Iterator[ReadRecord]:
        jobs = self._delivery.jobs()
        return iter(self._delivery.batch) if jobs is None else jobs

    @property
    def lost(self) -> bool:
        """Whether others have taken over, or the cursor was moved or deleted. Check it during long work.

        The worker finds out with its next acknowledgement, or when it renews the lease, after a third of it.
        """
        return self._delivery.lost

    @property
    def partition(self) -> int:
        """The partition that the records come from; 0 unless the consumer is a topic's."""
        return self._delivery.partition

    @property
    def log(self) -> str:
        """The log that the records come from."""
        return self._delivery.log

    @property
    def state(self) -> bytes:
        """The state of that log's cursor before this delivery: see `set_state`."""
        return self._delivery.state

    @property
    def batch(self) -> Batch:
        """All the records, even if the claim is lost, except those that a slow loop has left to other workers.

        Taking its records or values begins them all: they stay with this worker, and their `job_timeout` runs.
        """
        return self._delivery.batch

    @property
    def deliveries(self) -> int:
        """How often the first record was delivered, including this time."""
        return self._delivery.deliveries

    @property
    def missed(self) -> Missed | None:
        """Earlier records that were trimmed before any worker processed them."""
        return self._delivery.missed

    def attempts(self, record: ReadRecord) -> int:
        """Returns how many times a record was tried, including this time."""
        return self._delivery.attempts(record)

    def done(self, record: ReadRecord | None = None) -> None:
        """Acknowledges all records that were not given back, or a single one.

        If the cursor is not shared, a record is acknowledged together with all before it. This does not wait;
        the end of the `with` block does. If others have taken over, it has no effect, and they get the records.
        """
        self._delivery.done(record)

    def give_back(self, record: ReadRecord | None = None, *, delay: float = 0.0) -> None:
        """Returns all records that were not acknowledged, or a single one, to be delivered again after `delay` seconds.

        If the cursor is not shared, a record goes back together with all after it, to preserve their order.

        >>> await client.append("orders", ["tea", "soup", "cake"])
        Appended(first_offset=0, next_offset=3)
        >>> async with client.consume("orders", "kitchen", shared=True, max_records=10) as deliveries:
        ...     delivery = await anext(deliveries)
        ...     for record in delivery:
        ...         if record.value == b"soup":
        ...             delivery.give_back(record, delay=0.1)
        ...         else:
        ...             delivery.done(record)
        ...     again = await anext(deliveries)
        ...     print(again.batch.values(), again.deliveries)
        [b'soup'] 2
        """
        self._delivery.give_back(record, delay)

    async def fail(self, record: ReadRecord, error: str | BaseException, *, delay: float = 0.0) -> DeadLetter | None:
        """Reports that a record has failed. After its last attempt, it is moved to the dead-letter log at once, with
        `error` in a header, and the move is returned. Otherwise it is given back, as by `give_back`.

        If the cursor is not shared, a move acknowledges all earlier records, too.

        >>> for log in "{7}/orders", "{7}/failed":
        ...     created = await client.create_log(log)
        >>> done = await client.append("{7}/orders", "soup")
        >>> async with client.consume("{7}/orders", "kitchen", dead_letter=(2, "{7}/failed")) as deliveries:
        ...     for attempt in range(2):
        ...         delivery = await anext(deliveries)
        ...         for record in delivery:
        ...             print(await delivery.fail(record, ValueError("sold out")))
        None
        DeadLetter(offset=0, log='{7}/failed', attempts=2, error='ValueError: sold out')
        """
        return await self._reports.during(self._delivery.fail(record, _describe(error), delay))

    async def retry(self, record: ReadRecord, error: str | BaseException) -> DeadLetter | None:
        """Like `fail`, with a delay that grows with the record's attempts: see `retry_delay` in `Client.consume`."""
        return await self._reports.during(self._delivery.retry(record, _describe(error)))

    async def reject(self, record: ReadRecord, error: str | BaseException) -> DeadLetter | None:
        """Like `fail` in a record's last attempt: it is moved to the dead-letter log, and not tried again.

        It raises `Invalid` if the consumer has no dead-letter log.
        """
        return await self._reports.during(self._delivery.reject(record, _describe(error)))

    async def postpone(self, record: ReadRecord | None = None, *, delay: float) -> None:
        """Like `give_back`, but this delivery does not count as an attempt. For a job that can't run yet."""
        await self._reports.during(self._delivery.postpone(record, delay))

    def untried(self) -> None:
        """Declares that the program has not tried the rest of this delivery, which must be its newest. Closing the
        consumer then gives the records back without counting an attempt."""
        self._delivery.untried()

    def set_state(self, state: str | bytes | bytearray | memoryview) -> None:
        """Stores up to 4 KiB with the cursor for the next worker: see `Consumer.state`.

        It is stored together with the next acknowledgement, so call this before `done` or `append`.
        """
        self._delivery.set_state(state)

    async def append(self, results: Mapping[str, Records]) -> dict[str, Appended]:
        """Appends results and acknowledges all records of the delivery in one step: exactly once.

        `results` has the records for each log. Those logs and the one of the cursor must be in one group, so put the
        same `{tag}` in their names. If another worker has taken over, it raises `ClaimLost` and appends nothing.

        >>> for log in "{7}/orders", "{7}/bills":
        ...     created = await client.create_log(log)
        >>> await client.append("{7}/orders", ["tea", "cake"])
        Appended(first_offset=0, next_offset=2)
        >>> async with client.consume("{7}/orders", "billing") as deliveries:
        ...     delivery = await anext(deliveries)
        ...     await delivery.append({"{7}/bills": [b"pay for " + record.value for record in delivery]})
        {'{7}/bills': Appended(first_offset=0, next_offset=2)}
        """
        appended = await self._reports.during(self._delivery.append(list(results.items())))
        return dict(zip(results, appended, strict=True))


class Consumer:
    """Works on the records of a log, from `Client.consume`. Iterate over it: it waits for new records.

    What a program neither acknowledges nor gives back stays with it until the end of the `with` block, which gives back
    the rest. The lease is renewed in the background. No record is lost when a wait is cancelled.

    The loop raises `ClaimLost` if others have taken over, because the program stalled for longer than its lease, or
    because a job of an ordered cursor exceeded its `job_timeout`. After this error, the program can iterate again. It
    raises `CursorNotFound` if the cursor was deleted.

    Once the consumer is open, the loop, `Delivery.append` and `Delivery.fail` wait out an outage of any length. Opening
    and closing have a time limit.
    """

    __slots__ = ("_consumer", "_notices", "_reports")

    def __init__(self, consumer: _native.Consumer, reports: Reports, notices: Notices) -> None:
        self._notices = notices
        self._consumer = consumer
        self._reports = reports

    async def __aenter__(self) -> Consumer:
        await self._reports.during(self._consumer.open())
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
            await settle(self._consumer.close(), kind)

    def __aiter__(self) -> Consumer:
        return self

    async def __anext__(self) -> Delivery:
        self._notices.warn()
        while (delivery := self._consumer.take()) is None:
            await self._reports.deliver()
            more = self._consumer.more()
            if more is None:
                raise StopAsyncIteration
            await wait(more)
            self._notices.warn()
        return Delivery(delivery, self._reports)

    @property
    def partitions(self) -> list[int]:
        """This worker's share of a topic. It shows a change after about two seconds, and is empty for a log."""
        return self._consumer.partitions

    @property
    def dead_letters(self) -> int:
        """The number of records that this worker has moved to its dead-letter log."""
        return self._consumer.dead_letters

    @property
    def state(self) -> bytes:
        """What `Delivery.set_state` has stored with the cursor, in this worker or an earlier one.

        >>> await client.append("orders", ["tea", "cake"])
        Appended(first_offset=0, next_offset=2)
        >>> async with client.consume("orders", "billing") as deliveries:
        ...     delivery = await anext(deliveries)
        ...     delivery.set_state("page 7")
        ...     delivery.done()
        >>> async with client.consume("orders", "billing") as deliveries:
        ...     deliveries.state
        b'page 7'
        """
        return self._consumer.state

    async def close(self) -> None:
        """Acknowledges what is done and gives back the rest, so that others can take over at once. Ends all loops over
        the consumer."""
        await self._reports.during(self._consumer.close())
