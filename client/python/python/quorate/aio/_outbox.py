"""Staging records on the local disk, and delivering them later."""

from __future__ import annotations

from .. import _native
from .._native import Appended
from ..results import OutboxStatus, Records
from ._wait import wait


class Staged:
    """Records that are on the local disk, but not necessarily in the log. From `Outbox.stage`."""

    __slots__ = ("_staged", "first_record")

    def __init__(self, first_record: int, staged: _native.Staged) -> None:
        self.first_record = first_record
        """The number of the first record within the outbox, from 0. This is not an offset."""
        self._staged = staged

    async def delivered(self) -> Appended | None:
        """Waits, without a time limit, until they are in the log. Returns where, or `None` if that is unknown.

        If delivery has stopped, this raises the reason, and the records stay staged.
        If the log can never accept them, it raises an `OutboxError` with the reason `set_aside`.
        """
        return await wait(self._staged.delivered())


class Outbox:
    """Delivers records exactly once and in order, after any time offline. From `Client.outbox`.

    >>> import tempfile
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     async with client.outbox(folder, "orders") as outbox:
    ...         staged = await outbox.stage("tea")
    ...         print(await staged.delivered())
    Appended(first_offset=0, next_offset=1)

    It delivers in the background until it is closed, even if its client is closed first.
    """

    __slots__ = ("_outbox",)

    def __init__(self, outbox: _native.Outbox) -> None:
        self._outbox = outbox

    async def __aenter__(self) -> Outbox:
        await self.status()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def stage(self, records: Records) -> Staged:
        """Writes one record or several to the folder, and syncs it. They are not in the log yet."""
        first, staged = self._outbox.stage(records)
        return Staged(await wait(first), staged)

    async def flush(self) -> None:
        """Waits, without a time limit, until the log has everything that was staged, also by earlier runs."""
        await wait(self._outbox.flush())

    async def status(self) -> OutboxStatus:
        """Returns how much is staged and delivered, and what delivery is waiting for."""
        return await wait(self._outbox.status())

    async def close(self) -> None:
        """Stops delivering and unlocks the folder. It does not wait for deliveries: see `flush`."""
        await wait(self._outbox.close())
