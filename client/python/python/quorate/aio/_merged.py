"""Merged views: writing at several sites."""

from __future__ import annotations

from typing import Any

from .. import _native
from .._native import Appended, Record, Seen
from ._wait import wait


class View:
    """The merged logs of several sites, as keys and values in memory. From `Client.merged`.

    >>> created = await client.create_log("eu/{carts}")
    >>> async with client.merged("{carts}", ["eu", "us"], writing_at="eu") as carts:
    ...     done = await carts.put("ada", "tea", carts.get("ada"))
    ...     print(carts.get("ada").last)
    b'tea'

    Reads never wait, and writes need only the local site. If a log is deleted, created again, or trimmed past what the
    view has read, the view stops, and its calls raise that error.
    """

    __slots__ = ("_view",)

    def __init__(self, view: _native.View) -> None:
        self._view = view

    async def __aenter__(self) -> View:
        try:
            await self.ready()
        except BaseException:
            self.close()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    async def ready(self) -> None:
        """Waits until the view has read what this cluster has of each log. A `with` block does this first."""
        await wait(self._view.ready())

    def get(self, key: str | bytes) -> Seen:
        """Returns the versions of a key, and the view's proven age."""
        return self._view.get(key)

    def keys(self) -> list[bytes]:
        """Returns the keys that have a value in some sibling, sorted."""
        return self._view.keys()

    async def put(self, key: str | bytes, value: Any, seen: Seen) -> Appended:
        """Replaces the siblings in `seen` with a value, as in `Record`, and returns when the view includes it."""
        return await wait(self._view.write(Record(value, key=key), seen))

    async def delete(self, key: str | bytes, seen: Seen) -> Appended:
        """Like `put`, with a deletion instead of a value. Concurrent writes remain as its siblings."""
        return await wait(self._view.write(Record(key=key, deleted=True), seen))

    def save(self) -> bytes:
        """Returns the view's state, for `saved` in `Client.merged`."""
        return self._view.save()

    def close(self) -> None:
        """Stops following the logs."""
        self._view.close()
