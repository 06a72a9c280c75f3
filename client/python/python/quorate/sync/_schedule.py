# Made by make_sync.py. Change the file of the same name in aio.
"""Records that are appended later."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import Any

from .. import _native
from .._native import Record
from .._times import unix_ms
from ..tables import Key
from ..topics import Scheduled
from ._wait import wait


class Schedule:
    """The records that wait to be appended to a log or a topic. From `Client.schedule`.

    The cluster appends each of them exactly once when it is due, whether or not this program still runs.

    >>> later = client.schedule("orders")
    >>> later.append("remind ada", after=3600, id="order-7")
    b'order-7'
    >>> [(one.id, one.record.value) for one in later.list()]
    [(b'order-7', b'remind ada')]
    >>> later.cancel("order-7")
    True
    """

    __slots__ = ("_schedule",)

    def __init__(self, schedule: _native.Schedule) -> None:
        self._schedule = schedule

    def append(
        self,
        record: str | bytes | Record | Mapping[str, Any],
        *,
        after: float | None = None,
        at: datetime | None = None,
        id: Key | None = None,
    ) -> bytes:
        """Schedules one record for `after` so many seconds, or `at` a moment. Returns its id, random by default.

        The record replaces a waiting one with the same `id`. In a topic, it goes to the partition of its key, or else
        to that of its id. A mapping has the arguments of `Record`.
        """
        if isinstance(record, Mapping):
            record = Record(**record)
        elif isinstance(record, (str, bytes)):
            record = Record(record)
        return wait(self._schedule.append(record, after, None if at is None else unix_ms(at), id))

    def cancel(self, id: Key) -> bool:
        """Removes a waiting record, which is then never appended. Returns `False` if no record with this id waits."""
        return wait(self._schedule.cancel(id))

    def list(self) -> Iterator[Scheduled]:
        """Yields the waiting records, sorted by id."""
        from_id: bytes | None = b""
        while from_id is not None:
            records, from_id = wait(self._schedule.list_from(from_id))
            yield from records
