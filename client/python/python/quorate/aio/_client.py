"""The client."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from os import PathLike
from types import TracebackType
from typing import Literal

from .. import _log, _native
from .._notices import Notices
from .._settings import Site, environment
from ..claims import Acknowledgement, Claimed
from ..errors import Error
from ..results import Ack, CursorInfo, DeadLetter, Missed, Place, RetryDelay, Route
from ..topics import ListedCursor
from ._consumer import Consumer
from ._lock import Lock
from ._merged import View
from ._outbox import Outbox
from ._reports import Reports
from ._schedule import Schedule
from ._session import Session
from ._topics import TopicCalls
from ._wait import settle, wait


class Client(TopicCalls):
    """A client of one cluster, from `connect`. Create one and use it everywhere."""

    __slots__ = ()

    @property
    def _cursors(self) -> _native.Cursors:
        return _native.Cursors(self._client)

    async def __aenter__(self) -> Client:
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
            await settle(self._client.close(), kind)

    async def close(self) -> None:
        """Delivers what was appended, and closes the client, its variants and its producers."""
        await wait(self._client.close())

    def session(self, token: str | None = None) -> Session:
        """Starts a session, or continues one whose `token` you have."""
        session = self._client.session()
        if token is not None:
            session.join(token)
        return Session(self._client, session)

    def outbox(
        self,
        folder: str | PathLike[str],
        log: str,
        *,
        max_bytes: int = 256 << 20,
        keep_delivered: int = 1 << 20,
        writer_epoch: int | None = None,
        recover: bool = False,
    ) -> Outbox:
        """Returns an outbox for `log`. Its first use creates and locks `folder`, which needs no network.

        - `max_bytes`: the size limit of the folder
        - `keep_delivered`: the bytes that are kept after delivery, to send them again after a forced promotion
        - `recover`: continues if the log's record of this outbox is gone or does not match the folder. **Staged records
          may then be appended a second time.** Use it once, after such an `OutboxError`
        """
        return Outbox(_native.Outbox(self._client, folder, log, max_bytes, keep_delivered, writer_epoch, recover))

    def merged(
        self, name: str, sites: Sequence[str], *, writing_at: str | None = None, saved: bytes | None = None
    ) -> View:
        """Starts a view of the logs `SITE/NAME` of up to 8 sites. It returns at once, also offline.

        - `writing_at`: this cluster's site, whose log must exist; without it, the view is read-only
        - `saved`: continues from `View.save`
        """
        return View(_native.View(self._client, name, sites, writing_at, saved))

    def with_timeout(self, seconds: float) -> Client:
        """Returns a variant with another time limit for its calls. They share their connections."""
        return Client(self._client.with_timeout(seconds))

    def with_route(self, route: Route) -> Client:
        """Returns a variant that sends its reads to other replicas.

        >>> nearest = client.with_route("nearest")
        >>> [record.value async for record in nearest.read("orders", last=20)]
        []
        """
        return Client(self._client.with_route(route))

    def single_logs(self) -> Client:
        """Returns a variant for which a topic's name means only partition 0, and which issues no `TopicWarning`.

        Without it, a call on a topic with several partitions covers them all, or raises `Invalid`. The exceptions are
        appends without keys, `describe_log`, `consume` and `claim`, which use partition 0.
        """
        return Client(self._client.single_logs())

    def with_ack(self, ack: Ack) -> Client:
        """Returns a variant whose appends wait for more copies than a majority.

        If they don't arrive in time, an append raises `DeadlineExceeded` with the effect `"APPLIED"`: the records are
        in the log, as durable as with `"quorum"`.

        >>> everywhere = client.with_ack("all-applied")
        >>> await everywhere.append("orders", "any replica shows this")
        Appended(first_offset=0, next_offset=1)
        """
        return Client(self._client.with_ack(ack))

    def consume(
        self,
        log: str,
        cursor: str,
        *,
        shared: bool = False,
        worker: str = "",
        lease: float = 30.0,
        max_records: int | None = None,
        dead_letter: tuple[int, str] | None = None,
        start: Place = "oldest",
        retry_delay: RetryDelay | None = None,
        job_timeout: float | None = None,
        on_dead_letter: Callable[[DeadLetter], object] | None = None,
        on_missed: Callable[[Missed], object] | None = None,
        on_outage: Callable[[Error | None], object] | None = None,
        on_full: Callable[[], object] | None = None,
    ) -> Consumer:
        """Works on the records of a log and tracks the progress in a named cursor.

        One worker at a time gets everything in order, and others take over when it stops. With `shared`, each of many
        workers gets some records. Every record is delivered until it is acknowledged, so it may arrive twice if a
        worker dies. `Delivery.append` appends results exactly once.

        >>> await client.append("orders", ["tea", "cake"])
        Appended(first_offset=0, next_offset=2)
        >>> async with client.consume("orders", "billing", worker="billing-1") as deliveries:
        ...     async for delivery in deliveries:
        ...         for record in delivery:
        ...             print("bill", record.value)
        ...         delivery.done()
        ...         if delivery.batch.next_offset == 2:
        ...             break  # without this, it waits for the next order
        bill b'tea'
        bill b'cake'

        - `worker`: this worker's name in `quorate cursor show`, at most 64 bytes
        - `lease`: others may take over when a worker has been silent for this many seconds
        - `max_records`: how many records of a shared cursor a worker claims at a time. By default, that adapts to how
          long they take, from 1 to 1000.
        - `dead_letter=(5, "failed")`: moves a record to this log after 5 attempts: see `Delivery.fail`. A log that
          can't be used, such as one in another group, is refused when the consumer opens.
        - `start`: where a new cursor begins
        - `retry_delay`: how long a record waits after `Delivery.retry`; by default, from a second to five minutes
        - `job_timeout`: an attempt has failed if its record is still unsettled this many seconds after the program got
          it. The record comes again after `retry_delay`, and an ordered cursor's claim is lost. The job isn't stopped.
        - `on_dead_letter`: called for each record that this worker has moved
        - `on_missed`: called for records that were trimmed before they were acknowledged, even if no others follow
        - `on_outage`: called with the first error of an outage, and with `None` at its end
        - `on_full`: called when a shared cursor has reached one of its limits, and hands out only retries

        Callbacks run in the thread or task that waits for the consumer or for a call of a delivery, and their
        exceptions are raised there.
        """
        consumer = self._cursors.consume(
            log, cursor, shared, worker, lease, max_records, dead_letter, start, False, retry_delay, job_timeout
        )
        callbacks = Reports(
            consumer, on_dead_letter=on_dead_letter, on_missed=on_missed, on_outage=on_outage, on_full=on_full
        )
        return Consumer(consumer, callbacks, Notices(self._client, log))

    def lock(
        self,
        name: str,
        *,
        wait: float | None = None,
        lease: float = 30.0,
        holder: str = "",
        # asyncio only
        cancel_on_loss: bool = True,
        # end
    ) -> Lock:
        """Returns a lock to hold in a `with` block. It excludes the holders in all SDKs, and `quorate lock`.

        Locks are not reentrant, and waiters get them in no particular order.

        >>> async with client.lock("migration") as lock:
        ...     print("migrating with token", lock.token)
        migrating with token ...

        - `wait`: raises `LockTaken` after waiting this many seconds for another holder; with 0, it tries once
        - `lease`: for how many seconds the lock outlasts a holder that has gone silent
        - `holder`: the name that waiters and `quorate cursor show` see, at most 64 bytes
        - `cancel_on_loss`: a loss cancels the block, as `asyncio.timeout` does, and the block then raises `LockLost`
        """
        return Lock(
            self._client.lock(name, lease, wait, holder),
            name,
            # asyncio only
            cancel_on_loss,
            # end
        )

    def schedule(self, log: str) -> Schedule:
        """Returns the schedule of a log or a topic, to append records later. It doesn't call a node."""
        return Schedule(_native.Schedule(self._client, log))

    def consume_topic(
        self,
        topic: str,
        cursor: str,
        *,
        worker: str = "",
        lease: float = 30.0,
        max_records: int | None = None,
        dead_letter: tuple[int, str] | None = None,
        start: Literal["oldest", "end"] = "oldest",
        retry_delay: RetryDelay | None = None,
        job_timeout: float | None = None,
        on_dead_letter: Callable[[DeadLetter], object] | None = None,
        on_missed: Callable[[Missed], object] | None = None,
        on_outage: Callable[[Error | None], object] | None = None,
    ) -> Consumer:
        """Works on the records of a topic, in order for each key. Workers with one cursor name share its partitions.

        A partition's next delivery comes only when the previous one is acknowledged or given back, so a program may
        work on all its deliveries concurrently. If a claim is lost, `Delivery.lost` shows it and the loop continues.

        >>> done = await client.append("orders", "tea")
        >>> async with client.consume_topic("orders", "billing") as deliveries:
        ...     delivery = await anext(deliveries)
        ...     print(delivery.partition, delivery.batch.values())
        ...     delivery.done()
        0 [b'tea']

        The options are those of `consume`. The dead-letter log may be in any group.
        """
        consumer = self._cursors.consume(
            topic, cursor, False, worker, lease, max_records, dead_letter, start, True, retry_delay, job_timeout
        )
        callbacks = Reports(consumer, on_dead_letter=on_dead_letter, on_missed=on_missed, on_outage=on_outage)
        return Consumer(consumer, callbacks, Notices(self._client, topic))

    async def claim(
        self,
        log: str,
        cursor: str,
        *,
        attempt: str | None = None,
        worker: str = "",
        lease: float = 30.0,
        max_records: int = 1000,
        max_deliveries: int | None = None,
        create: Literal["ordered", "shared"] | None = None,
        start: Place = "oldest",
    ) -> Claimed:
        """Claims records of a cursor, once and without waiting for any. Reading them, acknowledging them and renewing
        the lease is up to the program; `consume` does all that.

        >>> done = await client.append("orders", ["tea", "cake"])
        >>> claimed = await client.claim("orders", "billing", create="shared", max_records=1)
        >>> claimed.handed
        [Handed(from_offset=0, to_offset=1, deliveries=1)]
        >>> await client.read("orders", from_offset=0, to_offset=1, at_least=claimed.position).collect()
        [ReadRecord(offset=0, value=b'tea')]
        >>> await client.acknowledge(claimed.acknowledgement(done=[0]))
        1

        - `attempt`: 32 hex digits, random by default. The same attempt gets the same claim, with a new lease.
        - `max_records`: for a shared cursor
        - `max_deliveries`: on a shared cursor, a record that is delivered for this last time gets a claim of its own
        - `create`: creates the cursor at `start` if there is none; without it, that raises `CursorNotFound`
        """
        claimed = await wait(
            self._cursors.claim(log, cursor, attempt, worker, lease, max_records, max_deliveries, create, start)
        )
        Notices(self._client, log).warn()
        return claimed

    async def acknowledge(self, acknowledgement: Acknowledgement, *, untried_from: int | None = None) -> int:
        """Acknowledges records of a plain claim, gives them back, or renews the lease. Returns the offset before which
        everything is acknowledged. It is safe to repeat, and raises `ClaimLost` if others have taken over.

        With `untried_from`, a release does not count as a delivery of the records from that offset on. The
        acknowledgement must then have only `release`.
        """
        return await wait(self._cursors.acknowledge(acknowledgement, untried_from))

    async def cursors(self, log: str) -> list[CursorInfo]:
        """Returns the cursors of a log, sorted by name. For a topic with several partitions, use `list_cursors`."""
        return await wait(self._cursors.cursors(log))

    async def list_cursors(
        self, log_prefix: str = "", *, topic: str | None = None, cursor_prefix: str = "", cursor: str | None = None
    ) -> AsyncIterator[ListedCursor]:
        """Yields the cursors of the logs with a prefix, or of a topic's partitions, sorted by log and then by name.

        >>> moved = await client.move_cursor("orders", "billing", "end")
        >>> [(one.log, one.cursor.behind_records) async for one in client.list_cursors(cursor="billing")]
        [('orders', 0)]
        """
        page = None
        while True:
            cursors, page = await wait(self._cursors.list_cursors(log_prefix, topic, cursor_prefix, cursor, page))
            for listed in cursors:
                yield listed
            if page is None:
                return

    async def cursor(self, log: str, name: str) -> CursorInfo:
        """Returns how far a cursor is behind, and who works on its records. Raises `CursorNotFound` if there is none.

        >>> await client.append("orders", ["tea", "cake"])
        Appended(first_offset=0, next_offset=2)
        >>> async with client.consume("orders", "billing", worker="billing-1"):
        ...     cursor = await client.cursor("orders", "billing")
        >>> cursor.behind_records, cursor.claims[0].worker
        (2, 'billing-1')
        """
        return await wait(self._cursors.cursor(log, name))

    async def move_cursor(self, log: str, name: str, to: Place, *, shared: bool = False) -> CursorInfo:
        """Moves a cursor, or creates it there. Its workers lose their claims.

        `shared` must be what it was when the cursor was created. In a topic with several partitions, the cursor moves
        in all of them, so `to` can't be an offset.

        >>> (await client.move_cursor("orders", "billing", "end")).offset
        0
        """
        return await wait(self._cursors.move_cursor(log, name, to, shared))

    async def hold(
        self,
        log: str,
        name: str,
        *,
        max_bytes: int | None = None,
        max_age: float | None = None,
        unset: Sequence[str] = (),
        shared: bool = False,
    ) -> CursorInfo:
        """Makes a cursor keep records from the log's retention until they are acknowledged, and creates it if there is
        none.

        It keeps them as long as they are younger than `max_age` seconds and the log has at most `max_bytes` from the
        cursor on. A limit that isn't given stays as it is, unless `unset` names it. A call that names no limit removes
        the hold. `shared` must be what it was when the cursor was created.

        >>> (await client.hold("orders", "billing", max_bytes=10 << 30, max_age=3 * 86_400)).hold
        CursorHold(max_bytes=10737418240, max_age=259200.0)
        """
        return await wait(self._cursors.hold(log, name, max_bytes, max_age, unset, shared))

    async def delete_cursor(self, log: str, name: str) -> bool:
        """Deletes a cursor, in all partitions of a topic. Returns whether there was one."""
        return await wait(self._cursors.delete_cursor(log, name))

    @property
    def endpoints(self) -> list[str]:
        """The nodes that the client knows: those that it was given, then those that it has discovered."""
        return self._client.endpoints


def connect(
    *endpoints: str | Iterable[str],
    timeout: float = 10.0,
    connect_timeout: float = 2.0,
    route: Route | None = None,
    ack: Ack = "quorum",
    ca_file: str | PathLike[str] | None = None,
    certificate_file: str | PathLike[str] | None = None,
    key_file: str | PathLike[str] | None = None,
    token: str | None = None,
    token_file: str | PathLike[str] | None = None,
    zone: str = "",
    other_sites: Iterable[Site] = (),
    wait_for_switch: bool = False,
    pack_batches: bool = True,
) -> Client:
    """Returns a client of the cluster to which these nodes belong. It connects when the first call needs a node.

    One address that works is enough, but with several, as arguments or in a list, a program can start while a node is
    down. Without any argument, the client takes its settings from the variables that the command line `quorate` uses,
    too (`QUORATE_ENDPOINTS` and the others), or else looks for a cluster on this machine.

    - `timeout`: how many seconds a call may take, with its retries
    - `route`: which replicas reads go to; by default, the leader if they are linearizable, else all in turn
    - `zone`: this program's zone, as named in the nodes' `zone` setting; the route `"nearest"` prefers it
    - `pack_batches`: whether to compress large batches; otherwise the leader spends that processor time
    - `ack`: how many copies of an append there must be before it is answered; see `Client.with_ack`
    - `ca_file`: speaks TLS, and accepts only nodes with a certificate of these authorities
    - `certificate_file` and `key_file`, `token` or `token_file`: the caller's credentials
    - `other_sites`: linked sites; each call goes to the one that writes its log, also across a planned switch
    - `wait_for_switch`: with only one site, writes and consumers wait while it is a mirror

    All files are read again when they change.
    """
    if not endpoints:
        found = environment()
        endpoints = (found.endpoints,)
        ca_file = ca_file or found.ca_file
        if certificate_file is None and key_file is None:
            certificate_file, key_file = found.certificate_file, found.key_file
        if token is None and token_file is None:
            token_file = found.token_file
    site = Site(
        *endpoints,
        ca_file=ca_file,
        certificate_file=certificate_file,
        key_file=key_file,
        token=token,
        token_file=token_file,
    )
    others = list(other_sites)
    if not all(isinstance(other, Site) for other in others):
        raise TypeError("other_sites is a list such as [quorate.Site('host:7101')]")
    client = _native.Client(site, others, wait_for_switch, timeout, connect_timeout, route, ack, zone, pack_batches)
    _log.begin()
    return Client(client)
