"""Producing by key."""

from __future__ import annotations

from types import TracebackType

from .. import _native
from .._native import Record
from ..results import Records
from ._producer import Ticket
from ._wait import settle, wait


class Sent(Ticket):
    """The ticket for the records that were sent to one `partition`."""

    __slots__ = ("partition",)

    def __init__(self, partition: int, ticket: _native.Ticket) -> None:
        super().__init__(ticket)
        self.partition = partition


class TopicProducer:
    """Appends each record to its key's partition, exactly once and in order. From `Client.topic_producer`.

    Keys map to partitions as in Kafka's Java client, and records without a key take turns.

    >>> async with client.topic_producer("orders") as orders:
    ...     placed = await orders.send("placed", key="ada")
    ...     paid = await orders.send("paid", key="ada")
    >>> paid.partition, await paid.result()
    (0, Appended(first_offset=1, next_offset=2))

    If an append fails, so do all later ones to that partition. The other partitions continue.
    """

    __slots__ = ("_producer",)

    def __init__(self, producer: _native.TopicProducer) -> None:
        self._producer = producer

    async def __aenter__(self) -> TopicProducer:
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

    async def send(self, value: str | bytes | Record, *, key: str | bytes | None = None) -> Sent:
        """Accepts a record, and returns a ticket for the result. Calls made one after the other keep their order."""
        if not isinstance(value, Record):
            value = Record(value, key=key)
        elif key is not None:
            raise TypeError("a Record has its own key; leave out the argument key")
        return (await self.send_all(value))[0]

    async def send_all(self, records: Records) -> list[Sent]:
        """Accepts many records, which is faster, and returns a ticket for each of their partitions. One partition may
        fail while the others succeed."""
        return [Sent(partition, ticket) for partition, ticket in await wait(self._producer.send(records))]

    async def flush(self) -> None:
        """Waits until all earlier records are answered. Raises an error if one of them has failed."""
        await wait(self._producer.flush())

    async def close(self) -> None:
        """Waits until all earlier records are answered, and closes the producer."""
        await wait(self._producer.close())
