# Made by make_sync.py. Change the file of the same name in aio.
"""Tables: the latest record of each key."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from types import EllipsisType
from typing import Any

from .. import _native
from .._native import Appended, Position, Record
from .._notices import Notices
from ..errors import Error, Invalid
from ..results import Level, OnUnmet, Records
from ..tables import DeletedRows, Expect, Expected, Found, FoundMany, Key, Write
from ._rows import Follower, Scanner
from ._wait import wait

Headers = Mapping[str, str | bytes] | Iterable[tuple[str, str | bytes]]


class Gets:
    """The calls that a `Table` and a `Cache` have in common."""

    __slots__ = ("_notices", "_source")

    _source: _native.Table | _native.Cache
    _notices: Notices

    def get(
        self,
        key: Key,
        *,
        level: Level | None = None,
        at_least: Position | Iterable[Position] | None = None,
        bookmark: str | None = None,
        on_unmet: OnUnmet = "wait",
    ) -> Found:
        """Returns the row of a key, or `None` in its place. The other arguments are those of `Client.read`."""
        found = wait(self._source.get([key], (level, at_least, bookmark, on_unmet)))
        self._notices.warn()
        row = found.rows[0] if found.rows else None
        return Found(row, found.header, found.local, found.unanswered, found.first_version)

    def get_many(
        self,
        keys: Iterable[Key],
        *,
        level: Level | None = None,
        at_least: Position | Iterable[Position] | None = None,
        bookmark: str | None = None,
        on_unmet: OnUnmet = "wait",
    ) -> FoundMany:
        """Returns the rows of up to 1000 keys, from one state of each partition. Several may have 4 MiB in all."""
        if isinstance(keys, (str, bytes)):
            raise TypeError("get_many takes a list of keys; for one key, use get")
        found = wait(self._source.get(list(keys), (level, at_least, bookmark, on_unmet)))
        self._notices.warn()
        return found


class Table(Gets):
    """A log that also keeps the latest record of each key, as a row. From `Client.table`.

    >>> created = client.create_table("users")
    >>> users = client.table("users")
    >>> done = users.put("ada", {"mail": "ada@example.org"})
    >>> (users.get("ada")).row
    Row(key=b'ada', value=b'{"mail":"ada@example.org"}', offset=0)

    Rows stay until they are deleted or expire, even if their records are trimmed. Every write takes effect exactly
    once: if an answer is lost, the client's retry reports the original success, not a mismatch with its own row.

    In a topic, gets and writes find each key in its partition. A write of keys in several partitions can't be atomic,
    and raises `Invalid`. So do scans, followers and caches of several partitions: name one, or use
    `Client.scan_topic`.
    """

    __slots__ = ("_client", "_incarnation", "_name", "_partition", "_session")

    _source: _native.Table

    def __init__(
        self,
        client: _native.Client,
        session: _native.Session | None,
        name: str,
        incarnation: int | None,
        partition: int | None,
    ) -> None:
        self._source = client.table(name, session, incarnation, partition)
        self._notices = Notices(client, name)
        self._partition = partition
        self._client = client
        self._session = session
        self._name = name
        self._incarnation = incarnation

    def put(
        self,
        key: Key,
        value: Any,
        *,
        headers: Headers | None = None,
        if_version: str | EllipsisType | None = ...,
        if_offset: int | None = None,
        if_absent: bool = False,
        if_present: bool = False,
        ttl: float | None = None,
    ) -> Appended:
        """Sets the row of a key to a value, as in `Record`. The row's offset is the result's `first_offset`.

        With `if_version`, the key must be as a get has found it: its row has this `Found.version`, or with `None` there
        is none. With `if_offset`, its row must have this offset, which a row of a later table can have too. With
        `if_absent`, there must be none, and with `if_present`, any. The row expires after `ttl` seconds; `math.inf`
        overrides the table's default.

        >>> created = client.create_table("owners")
        >>> owners = client.table("owners")
        >>> done = owners.put("printer", "ada", if_absent=True)
        >>> try:
        ...     owners.put("printer", "bob", if_absent=True)
        ... except quorate.KeyMismatch as error:
        ...     print(error.key, error.key_offset)
        b'printer' 0
        >>> done = owners.delete("printer", if_version=(owners.get("printer")).version)
        """
        record = Record(value, key=key, headers=headers, ttl=ttl)
        return self.write(record, expect=_expect(key, if_version, if_offset, if_absent, if_present))

    def delete(
        self,
        key: Key,
        *,
        headers: Headers | None = None,
        if_version: str | EllipsisType | None = ...,
        if_offset: int | None = None,
        if_absent: bool = False,
        if_present: bool = False,
    ) -> Appended:
        """Removes the row of a key. A key without a row is no error. The other arguments are those of `put`."""
        record = Record(key=key, headers=headers, deleted=True)
        return self.write(record, expect=_expect(key, if_version, if_offset, if_absent, if_present))

    def delete_prefix(self, prefix: Key, *, writer_epoch: int | None = None) -> DeletedRows:
        """Removes the rows whose keys begin with a prefix; the empty one removes all.

        It takes atomic steps of up to 1000 keys. Rows that are written during the call may stay.

        >>> created = client.create_table("users")
        >>> done = client.table("users").write({"key": key, "value": 1} for key in ["bob", "alan", "ada"])
        >>> client.table("users").delete_prefix("a")
        DeletedRows(rows=2)
        """
        return wait(self._source.delete_prefix(prefix, writer_epoch))

    def write(
        self,
        records: Records,
        *,
        expect: Expect | None = None,
        expected_offset: int | None = None,
        writer_epoch: int | None = None,
        producer: tuple[str, int] | None = None,
    ) -> Appended:
        """Changes several rows in one atomic step. Every record needs a key.

        `expect` has the version or offset that each key's row must have, or `None` if it must have no row. Otherwise
        the call raises `KeyMismatch` and changes nothing. The other arguments are those of `Client.append`.

        >>> created = client.create_table("users")
        >>> users = client.table("users")
        >>> done = users.put("ada", "tea")
        >>> rename = [{"key": "ada", "deleted": True}, {"key": "lovelace", "value": "tea"}]
        >>> users.write(rename, expect={"ada": done.first_offset, "lovelace": None})
        Appended(first_offset=1, next_offset=3)
        """
        conditions: Expect = expect or dict[Key, int | None]()
        write = Write(
            self._name, records, conditions, expected_offset, writer_epoch, self._incarnation, producer, self._partition
        )
        (appended,) = wait(self._client.write_tables([write], self._session))
        self._notices.warn()
        return appended

    def scan(
        self,
        prefix: Key = "",
        *,
        from_key: Key = "",
        to_key: Key | None = None,
        from_offset: int | None = None,
        max_rows: int | None = None,
        reverse: bool = False,
        keys_only: bool = False,
        level: Level | None = None,
        at_least: Position | Iterable[Position] | None = None,
        bookmark: str | None = None,
        on_unmet: OnUnmet = "wait",
    ) -> Scanner:
        """Starts a scan: the rows with a prefix, from `from_key` to before `to_key`, sorted by the bytes of their keys.

        `reverse` begins with the highest of these keys, and `keys_only` leaves out values and headers.
        `from_offset` instead selects the rows from an offset on, sorted by offset, with the deletions that the table
        remembers. The other arguments are those of `Client.read`.

        >>> created = client.create_table("users")
        >>> done = client.table("users").write({"key": key, "value": 1} for key in ["bob", "alan", "ada"])
        >>> [row.key for row in client.table("users").scan("a")]
        [b'ada', b'alan']
        """
        freshness = level, at_least, bookmark, on_unmet
        return Scanner(
            self._source.scan(prefix, from_key, to_key, from_offset, max_rows, reverse, keys_only, freshness),
            self._notices,
        )

    def follow(
        self,
        prefix: Key = "",
        *,
        level: Level | None = None,
        at_least: Position | Iterable[Position] | None = None,
        bookmark: str | None = None,
        on_unmet: OnUnmet = "wait",
        resume_timeout: float | None = 60.0,
    ) -> Follower:
        """Starts to follow the keys with a prefix: yields each `Row`, then `Synced`, then each `Row` or `Deleted`.

        If changes were trimmed before it got to them, it yields `Rescan`, the differences, and `Synced` again. The
        other arguments are those of `Client.tail`.

        >>> created = client.create_table("users")
        >>> users = client.table("users")
        >>> done = users.put("ada", "tea")
        >>> with users.follow() as events:
        ...     done = users.delete("ada")
        ...     for _ in range(3):
        ...         print(next(events))
        Row(key=b'ada', value=b'tea', offset=0)
        Synced()
        Deleted(key=b'ada', offset=1)
        """
        return Follower(
            self._source.follow(prefix, resume_timeout, (level, at_least, bookmark, on_unmet)), self._notices
        )

    def cached(self, prefix: Key = "", *, level: Level | None = None) -> Cache:
        """Loads the rows with a prefix into memory, and keeps them current until the cache is closed.

        `level` is for gets that name none. Without it, they have the table's own level, and ask the cluster.

        >>> created = client.create_table("users")
        >>> with client.table("users").cached(level="eventual") as users:
        ...     print((users.get("ada")).local)
        True
        """
        cache = wait(self._source.cached(prefix, level))
        self._notices.warn()
        return Cache(cache, self._notices)


class Cache(Gets):
    """The rows of a table in memory, from `Table.cached`.

    It answers a get itself only if it can prove the requested level, position and bookmark. Otherwise it asks the
    cluster, as it does for every read that is linearizable or has the table's own level.

    >>> created = client.create_table("users")
    >>> done = client.table("users").put("ada", "tea")
    >>> with client.table("users").cached() as users:
    ...     found = users.get("ada", level="eventual", bookmark=done.bookmark)
    >>> found.row.value, found.local
    (b'tea', True)
    """

    __slots__ = ()

    _source: _native.Cache

    def __init__(self, cache: _native.Cache, notices: Notices) -> None:
        self._source = cache
        self._notices = notices

    def __enter__(self) -> Cache:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def age(self) -> float | None:
        """An upper bound on the age of the rows, in seconds. `None` if that is unknown."""
        return self._source.age

    @property
    def failure(self) -> Error | None:
        """Why the cache has stopped following, for example because the table was deleted."""
        return self._source.failure

    def close(self) -> None:
        """Stops following the table, and frees the rows."""
        self._source.close()


def _expect(
    key: Key, version: str | EllipsisType | None, offset: int | None, absent: bool, present: bool
) -> dict[Key, Expected]:
    if not isinstance(version, EllipsisType):
        if absent or present or offset is not None:
            raise Invalid("if_version can't be combined with another condition")
        return {key: version}
    if present:
        if absent or offset is not None:
            raise Invalid("if_present can't be combined with if_offset or if_absent")
        return {key: "any"}
    if absent and offset is not None:
        raise Invalid("give only one of if_offset and if_absent")
    return {key: offset} if absent or offset is not None else {}
