"""What clients and sessions can do."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Sequence

from .. import _native
from .._native import Appended, Position
from .._notices import Notices
from ..claims import Acknowledgement
from ..results import (
    AvailableLogs,
    CreatedLog,
    Description,
    Fence,
    Level,
    LogInfo,
    OnUnmet,
    Part,
    Records,
    Retained,
    Retention,
    TableLimits,
    Trim,
)
from ..tables import Write
from ._producer import Producer
from ._reader import Reader
from ._table import Table
from ._wait import wait


class Calls:
    """The calls that a `Client` and a `Session` have in common."""

    __slots__ = ("_client", "_session")

    def __init__(self, client: _native.Client, session: _native.Session | None = None) -> None:
        self._client = client
        self._session = session

    @property
    def _logs(self) -> _native.Logs:
        return _native.Logs(self._client)

    async def append(
        self,
        log: str,
        records: Records,
        *,
        expected_offset: int | None = None,
        writer_epoch: int | None = None,
        incarnation: int | None = None,
        producer: tuple[str, int] | None = None,
        receipt: bool = False,
    ) -> Appended:
        """Appends one record or several, exactly once, and returns where they are.

        Returns when the records are on the disks of a majority. Those of one call get consecutive offsets. Calls made
        one after the other keep their order, and concurrent ones are batched, so hundreds cost little more than
        one. If the task is cancelled, the append continues.

        >>> await client.append("orders", ["first", b"second"])
        Appended(first_offset=0, next_offset=2)

        A dictionary is a record with the arguments of `quorate.Record`. Its value may be a JSON document.

        >>> created = await client.create_log("events")
        >>> await client.append("events", {"key": "k", "value": {"id": 1}})
        Appended(first_offset=0, next_offset=1)

        With conditions, the records are appended only if all of them hold at that moment: the log ends at
        `expected_offset`, `writer_epoch` is its current one (see `fence`), `incarnation` is its own.

        >>> await client.append("orders", "third", expected_offset=2)
        Appended(first_offset=2, next_offset=3)
        >>> await client.append("orders", "too late", expected_offset=2)
        Traceback (most recent call last):
        quorate.errors.OffsetMismatch: ...

        `producer` is an id of your own and the sequence of this batch, so that the log recognises a retry by
        another run of your program. `Client.producer` does that for many batches.

        A topic with several partitions refuses keyed records and `expected_offset`: use `Client.topic_producer`.

        With `receipt`, the result names the voters that have the records on disk.

        >>> appended = await client.with_ack("all").append("orders", "fourth", receipt=True)
        >>> appended.durable_on
        [1, 2, 3]
        """
        return await wait(
            self._client.append(
                log, records, self._session, expected_offset, writer_epoch, incarnation, producer, receipt
            )
        )

    async def append_multi(
        self, parts: Iterable[Part], *, acknowledgements: Iterable[Acknowledgement] = (), receipt: bool = False
    ) -> list[Appended]:
        """Appends to several logs: to all of them, or to none. Returns a result for each part.

        The logs must be in one group, so put the same `{tag}` in their names. An error with the effect
        `"UNKNOWN"` is possible, unless every part has a `producer`. `receipt` is as in `append`.

        `acknowledgements` of plain claims (see `Client.claim`) take effect in the same step. If a claim is lost, the
        call raises `ClaimLost` and appends nothing.

        >>> for log in "{7}/orders", "{7}/payments":
        ...     created = await client.create_log(log)
        >>> parts = [quorate.Part("{7}/orders", "tea"), quorate.Part("{7}/payments", ["2", "3"])]
        >>> await client.append_multi(parts)
        [Appended(first_offset=0, next_offset=1), Appended(first_offset=0, next_offset=2)]
        """
        parts = list(parts)
        appended = await wait(self._client.append_multi(parts, list(acknowledgements), receipt))
        if self._session is not None:
            for part, result in zip(parts, appended, strict=True):
                self._session.observe(part.log, result)
        return appended

    def producer(
        self,
        log: str,
        *,
        resume: tuple[str, int] | None = None,
        writer_epoch: int | None = None,
        incarnation: int | None = None,
        max_bytes_in_flight: int | None = None,
        max_batches_in_flight: int | None = None,
        delivery_timeout: float | None = None,
    ) -> Producer:
        """Returns a producer, for many records of one writer that must stay in order.

        `resume` is the id of an earlier one and its next sequence: see `Producer.append_batch`. `writer_epoch` is for a
        log that was fenced. An append that is not acknowledged within `delivery_timeout` seconds (default: 120) ends
        the producer with an error.
        """
        return Producer(
            self._client.producer(
                log,
                resume,
                writer_epoch,
                incarnation,
                max_bytes_in_flight,
                max_batches_in_flight,
                delivery_timeout,
            )
        )

    async def end_producer(self, log: str, id: str, *, incarnation: int | None = None) -> bool:
        """Makes a log forget a producer whose id you have chosen, when nothing will be repeated. Otherwise it does so a
        day after the last append. Returns whether the log knew it."""
        return await wait(self._client.end_producer(log, id, incarnation))

    def read(
        self,
        log: str,
        *,
        from_offset: int | None = None,
        from_timestamp_ms: int | None = None,
        last: int | None = None,
        to_offset: int | None = None,
        max_records: int | None = None,
        level: Level | None = None,
        at_least: Position | Iterable[Position] | None = None,
        bookmark: str | None = None,
        on_unmet: OnUnmet = "wait",
        incarnation: int | None = None,
    ) -> Reader:
        """Returns the records that a log has now: all, or those from an offset or a time on, or the `last` few.

        `level` says how fresh the answer must be. By default, it is the log's own level, or `"linearizable"` if it has
        none. `at_least` is the position of an earlier append or read that the answer must include, and `on_unmet` says
        what a replica does if it can't meet that at once. `bookmark` is like `at_least`, but is valid at every site.

        A topic with several partitions is refused: use `Client.read_topic`, or `Client.single_logs` for partition 0.

        >>> done = await client.append("orders", ["first", "second"])
        >>> async for record in client.read("orders", level="eventual", at_least=done.position):
        ...     print(record.value)
        b'first'
        b'second'
        """
        return Reader(
            self._client.read(
                log,
                self._session,
                from_offset,
                from_timestamp_ms,
                last,
                to_offset,
                max_records,
                level,
                at_least,
                bookmark,
                on_unmet,
                incarnation,
            ),
            Notices(self._client, log),
        )

    def tail(
        self,
        log: str,
        *,
        from_offset: int | None = None,
        from_timestamp_ms: int | None = None,
        last: int | None = None,
        level: Level | None = None,
        at_least: Position | Iterable[Position] | None = None,
        bookmark: str | None = None,
        on_unmet: OnUnmet = "wait",
        incarnation: int | None = None,
        resume_timeout: float | None = 60.0,
        skip_trimmed: bool = False,
    ) -> Reader:
        """Follows a log: returns records as they are appended, starting at the end of the log or where you specify.

        It resumes when nodes fail and leaders change, and raises an error if that takes longer than `resume_timeout`
        seconds (`None`: never). If records were trimmed before it got to them, it raises `Trimmed`, or skips them if
        `skip_trimmed` is set. The other arguments are those of `read`.

        >>> await client.append("orders", ["first", "second"])
        Appended(first_offset=0, next_offset=2)
        >>> async with client.tail("orders", from_offset=0) as records:
        ...     async for record in records:
        ...         print(record.value)
        ...         if records.next_offset == 2:
        ...             break
        b'first'
        b'second'
        """
        return Reader(
            self._client.tail(
                log,
                self._session,
                from_offset,
                from_timestamp_ms,
                last,
                level,
                at_least,
                bookmark,
                on_unmet,
                incarnation,
                resume_timeout,
                skip_trimmed,
            ),
            Notices(self._client, log),
        )

    async def create_log(
        self,
        name: str,
        *,
        if_absent: bool = False,
        level: Level | None = None,
        retention: Retention | None = None,
    ) -> CreatedLog:
        """Creates a log. With `if_absent`, one that exists is returned as it is; otherwise it raises `LogExists`.

        `level` is for reads that name none, and `retention` limits what the log keeps.

        >>> week = quorate.Retention(max_age=7 * 86_400)
        >>> created = await client.create_log("clicks", if_absent=True, retention=week)
        >>> created.log.next_offset
        0
        """
        return await wait(self._logs.create_log(name, if_absent, level, retention))

    async def create_table(
        self,
        name: str,
        *,
        if_absent: bool = False,
        level: Level | None = None,
        retention: Retention | None = None,
        limits: TableLimits | None = None,
        default_ttl: float | None = None,
    ) -> CreatedLog:
        """Creates a log that is a `Table` for its whole life. The other arguments are those of `create_log`.

        Rows without a `ttl` of their own expire `default_ttl` seconds after they were written.

        It raises `LogExists` if an ordinary log has the name, even with `if_absent`.
        """
        return await wait(self._logs.create_table(name, if_absent, level, retention, limits, default_ttl))

    async def set_default_ttl(self, name: str, ttl: float | None, *, incarnation: int | None = None) -> LogInfo:
        """Changes after how many seconds the rows of a table expire, including those that it has. `None`: they stay.

        >>> created = await client.create_table("sessions", default_ttl=60)
        >>> (await client.set_default_ttl("sessions", 3600)).table.default_ttl
        3600.0
        """
        return await wait(self._logs.set_default_ttl(name, ttl, incarnation))

    async def set_table_limits(
        self,
        name: str,
        limits: TableLimits | None = None,
        *,
        unset: Sequence[str] = (),
        incarnation: int | None = None,
    ) -> LogInfo:
        """Sets the given limits of a table, removes those whose fields `unset` names, and keeps the others.

        A table that exceeds the new limits keeps its rows.
        """
        return await wait(self._logs.set_table_limits(name, limits, unset, incarnation))

    def table(self, name: str, *, incarnation: int | None = None, partition: int | None = None) -> Table:
        """Returns a table, without calling a node. With `incarnation`, its calls refuse another table of this name.

        If the name is that of a compacted topic, calls by key cover all partitions, unless `partition` names one.
        """
        return Table(self._client, self._session, name, incarnation, partition)

    async def write_tables(self, writes: Iterable[Write]) -> list[Appended]:
        """Like `Table.write` for several tables of one group: changes all of them, or none.

        >>> for table in "{7}/users", "{7}/mails":
        ...     created = await client.create_table(table)
        >>> user = quorate.Write("{7}/users", {"key": "ada", "value": "ada@example.org"})
        >>> mail = quorate.Write("{7}/mails", {"key": "ada@example.org", "value": "ada"}, {"ada@example.org": None})
        >>> await client.write_tables([user, mail])
        [Appended(first_offset=0, next_offset=1), Appended(first_offset=0, next_offset=1)]
        """
        writes = list(writes)
        appended = await wait(self._client.write_tables(writes, self._session))
        for write in writes:
            Notices(self._client, write.log).warn()
        return appended

    async def describe_log(
        self,
        name: str,
        *,
        level: Level | None = None,
        at_least: Position | Iterable[Position] | None = None,
        bookmark: str | None = None,
        on_unmet: OnUnmet = "wait",
    ) -> Description:
        """Returns a log's offsets, size and settings, and how fresh they are. The arguments are those of `read`.

        >>> (await client.describe_log("orders")).log.next_offset
        0

        With a client of a mirror, this waits until the mirror has an append:

        >>> done = await client.append("orders", "paid")
        >>> (await client.describe_log("orders", level="eventual", bookmark=done.bookmark)).log.next_offset
        1
        """
        return await wait(self._logs.describe_log(name, self._session, level, at_least, bookmark, on_unmet))

    async def list_logs(self, prefix: str = "") -> AsyncIterator[LogInfo]:
        """Yields the logs whose names start with `prefix`, sorted by name.

        >>> [log.name async for log in client.list_logs("ord")]
        ['orders']
        """
        page = None
        while True:
            logs, page = await wait(self._logs.list_logs(prefix, page))
            for log in logs:
                yield log
            if page is None:
                return

    async def list_available_logs(self, prefix: str = "") -> AvailableLogs:
        """Like `list_logs`, but leaves out the groups that stay unavailable for half of the timeout, and names them.

        A log that is not listed may exist in one of those groups.

        >>> listed = await client.list_available_logs("ord")
        >>> [log.name for log in listed.logs], listed.missing_groups
        (['orders'], [])
        """
        found: list[LogInfo] = []
        page = None
        while True:
            logs, page, missing_groups, lacks_first_site = await wait(self._logs.list_available_logs(prefix, page))
            found += logs
            if page is None:
                # A group stays missing on all later pages.
                return AvailableLogs(found, missing_groups, lacks_first_site)

    async def trim_log(self, name: str, before_offset: int, *, incarnation: int | None = None) -> Trim:
        """Removes all records before an offset permanently. The others keep their offsets.

        >>> done = await client.append("orders", ["first", "second"])
        >>> (await client.trim_log("orders", 1)).start_offset
        1
        """
        return await wait(self._logs.trim_log(name, before_offset, incarnation))

    async def delete_log(self, name: str, *, incarnation: int | None = None) -> Position:
        """Deletes a log with all its records, or a topic with all its partitions.

        With `incarnation`, it deletes only that log, and no newer one of the same name.
        """
        return await wait(self._logs.delete_log(name, incarnation))

    async def fence(self, log: str, *, min_epoch: int | None = None, incarnation: int | None = None) -> Fence:
        """Makes the caller a log's only writer: appends without the returned epoch are refused from now on, however
        late they arrive. All partitions of a topic get the same epoch. It is refused while scheduled records wait.

        >>> fence = await client.fence("orders")
        >>> async with client.producer("orders", writer_epoch=fence.writer_epoch) as producer:
        ...     ticket = await producer.append("by the only writer")
        >>> await client.append("orders", "by somebody else")
        Traceback (most recent call last):
        quorate.errors.Fenced: ...
        """
        return await wait(self._logs.fence(log, min_epoch, incarnation))

    async def set_read_level(self, name: str, level: Level | None, *, incarnation: int | None = None) -> LogInfo:
        """Changes the level of reads that name none. `None`: they are linearizable."""
        return await wait(self._logs.set_read_level(name, level, incarnation))

    async def set_retention(
        self,
        name: str,
        retention: Retention | None,
        *,
        unset: Sequence[str] = (),
        incarnation: int | None = None,
        dry_run: bool = False,
    ) -> Retained:
        """Sets the given limits of a log, removes those whose fields `unset` names, and keeps the others.

        `None` without `unset` removes all limits. `dry_run` only reports what would be trimmed.

        >>> done = await client.set_retention("orders", quorate.Retention(max_records=100, refuse_when_full=True))
        >>> (await client.set_retention("orders", quorate.Retention(max_records=200))).log.retention.refuse_when_full
        True
        >>> (await client.set_retention("orders", None, unset=["refuse_when_full"])).log.retention.max_records
        200
        """
        return await wait(self._logs.set_retention(name, retention, unset, incarnation, dry_run))
