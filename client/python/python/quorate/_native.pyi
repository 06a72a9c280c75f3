"""The part that is written in Rust."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from os import PathLike
from typing import Any, Generic, TypeVar, final

from typing_extensions import Self

from ._settings import Site
from .claims import Acknowledgement, Claimed
from .errors import Error
from .results import (
    Ack,
    CreatedLog,
    CursorInfo,
    DeadLetter,
    Description,
    Fence,
    Level,
    LogInfo,
    Missed,
    OutboxStatus,
    Part,
    Place,
    ReadHeader,
    Records,
    Retained,
    Retention,
    RetryDelay,
    Sibling,
    TableLimits,
    Trim,
)
from .tables import DeletedRows, FoundMany, Key, Write
from .topics import GroupLag, ListedCursor, Scheduled, TopicDefaults, TopicInfo

__all__ = [
    "Appended",
    "Batch",
    "Cache",
    "Client",
    "Consumer",
    "Cursors",
    "Delivery",
    "Feed",
    "Jobs",
    "Lock",
    "Logs",
    "Loop",
    "Outbox",
    "Pending",
    "Position",
    "Producer",
    "ReadRecord",
    "Record",
    "Schedule",
    "Seen",
    "Session",
    "Staged",
    "Stream",
    "Table",
    "Ticket",
    "TopicProducer",
    "Topics",
    "View",
    "end_log",
    "next_log",
]

_T = TypeVar("_T")
_Bytes = str | bytes | bytearray | memoryview
_Freshness = tuple[Level | None, Position | Iterable[Position] | None, str | None, str]

@final
class Record:
    """A record to append, with a key or headers. Without those, plain `str` or `bytes` will do.

    >>> Record("paid", key="order-7", headers={"trace": "4bf92f35"}).key
    b'order-7'

    A value that is a dictionary, list, number or boolean is stored as compact JSON.

    >>> Record({"id": 1, "paid": True}, key="order-7").value
    b'{"id":1,"paid":true}'

    `deleted=True`, with a key and without a value, marks the key as deleted, for readers that keep only the newest
    record of each key.

    In a table, the record's row expires after `ttl` seconds; `math.inf` overrides the table's default.
    `record_timestamp_ms` is the time that Kafka's clients see for the record.
    """

    def __new__(
        cls,
        value: _Bytes | dict[str, Any] | list[Any] | tuple[Any, ...] | float | None = None,
        *,
        key: _Bytes | None = None,
        headers: Mapping[str, _Bytes] | Iterable[tuple[str, _Bytes]] | None = None,
        deleted: bool = False,
        ttl: float | None = None,
        record_timestamp_ms: int | None = None,
    ) -> Self: ...
    @property
    def value(self) -> bytes: ...
    @property
    def key(self) -> bytes | None: ...
    @property
    def headers(self) -> list[tuple[str, bytes]]: ...
    @property
    def deleted(self) -> bool: ...
    @property
    def ttl(self) -> float | None: ...
    @property
    def record_timestamp_ms(self) -> int | None: ...

@final
class ReadRecord:
    """A record that was read. It can be appended to another log as it is."""

    @property
    def offset(self) -> int:
        """Its number in the log."""
    @property
    def timestamp_ms(self) -> int:
        """When it was appended, in milliseconds since the Unix epoch."""
    @property
    def value(self) -> bytes: ...
    @property
    def key(self) -> bytes | None: ...
    @property
    def headers(self) -> list[tuple[str, bytes]]: ...
    @property
    def deleted(self) -> bool:
        """Whether it marks its key as deleted."""
    @property
    def record_timestamp_ms(self) -> int | None:
        """The writer's time for it, as Kafka's clients set it."""
    @property
    def null_value(self) -> bool:
        """Whether it has no key, and a value that is null rather than empty. A key with a null value is `deleted`."""
    @property
    def null_headers(self) -> list[int]:
        """The indexes of the headers whose value is null rather than empty."""

@final
class Batch:
    """Records that were appended together, or as many of them as were asked for."""

    def __len__(self) -> int: ...
    def __iter__(self) -> Iterator[ReadRecord]: ...
    @property
    def first_offset(self) -> int: ...
    @property
    def next_offset(self) -> int: ...
    @property
    def timestamp_ms(self) -> int: ...
    @property
    def writer_epoch(self) -> int | None: ...
    @property
    def producer(self) -> tuple[str, int] | None:
        """The id of the producer, and the sequence that it gave to the batch."""
    def values(self) -> list[bytes]:
        """Returns the values alone. The fastest way to read."""
    def records(self) -> list[ReadRecord]: ...

@final
class Position:
    """A point in the history of a group of logs.

    Every append and every read has one. Pass it to a later read as `at_least`, and the answer includes everything up
    to that point, whichever replica answers. `str(position)` is for storing it, and `Position(text)` brings it back.
    """

    def __new__(cls, text: str) -> Self: ...
    def __hash__(self) -> int: ...

@final
class Appended:
    """Where appended records are."""

    @property
    def first_offset(self) -> int: ...
    @property
    def next_offset(self) -> int:
        """One more than the offset of the last record."""
    @property
    def timestamp_ms(self) -> int: ...
    @property
    def deduplicated(self) -> bool:
        """Whether the log had the records already, from the same producer with the same sequence."""
    @property
    def incarnation(self) -> int: ...
    @property
    def position(self) -> Position:
        """For reads that must include the append."""
    @property
    def bookmark(self) -> str:
        """For reads of this log, at any site, that must include the append."""
    @property
    def durable_on(self) -> list[int] | None:
        """With `receipt=True`: the ids of the voters that had the records on disk."""

@final
class Pending(Generic[_T]):
    def wait(self) -> _T: ...
    def settle(self, seconds: float) -> None: ...
    def tell(self, to: Loop, future: Any) -> None: ...

@final
class Loop:
    def fileno(self) -> int: ...
    def deliver(self) -> None: ...

@final
class Ticket:
    def result(self) -> Pending[Appended]: ...

@final
class Producer:
    def open(self) -> Pending[None]: ...
    def append(self, records: Records, alone: bool, receipt: bool) -> Ticket | Pending[Ticket]: ...
    def flush(self) -> Pending[None]: ...
    def close(self) -> Pending[None]: ...
    @property
    def id(self) -> str | None: ...
    @property
    def incarnation(self) -> int | None: ...
    @property
    def next_sequence(self) -> int | None: ...
    def was_there(self, appended: Appended) -> bool: ...

@final
class TopicProducer:
    def open(self) -> Pending[None]: ...
    def send(self, records: Records) -> Pending[list[tuple[int, Ticket]]]: ...
    def flush(self) -> Pending[None]: ...
    def close(self) -> Pending[None]: ...

@final
class Feed:
    def take(self) -> ReadRecord | None: ...
    def take_batch(self) -> Batch | None: ...
    def more(self) -> Pending[bool]: ...
    def close(self) -> None: ...
    @property
    def header(self) -> ReadHeader | None: ...
    @property
    def age(self) -> float | None: ...
    @property
    def gaps(self) -> list[tuple[int, int]]: ...
    @property
    def next_offset(self) -> int | None: ...

@final
class Consumer:
    def open(self) -> Pending[None]: ...
    def take(self) -> Delivery | None: ...
    def report(self) -> tuple[str, tuple[object, ...]] | None: ...
    def during(self, call: Pending[Any]) -> Pending[None] | None: ...
    def more(self) -> Pending[None] | None: ...
    def close(self) -> Pending[None]: ...
    @property
    def partitions(self) -> list[int]: ...
    @property
    def dead_letters(self) -> int: ...
    @property
    def state(self) -> bytes: ...

@final
class Delivery:
    @property
    def partition(self) -> int: ...
    @property
    def log(self) -> str: ...
    @property
    def state(self) -> bytes: ...
    @property
    def batch(self) -> Batch: ...
    @property
    def deliveries(self) -> int: ...
    @property
    def missed(self) -> Missed | None: ...
    @property
    def lost(self) -> bool: ...
    def jobs(self) -> Jobs | None: ...
    def attempts(self, record: ReadRecord) -> int: ...
    def untried(self) -> None: ...
    def fail(self, record: ReadRecord, error: str, delay: float) -> Pending[DeadLetter | None]: ...
    def retry(self, record: ReadRecord, error: str) -> Pending[DeadLetter | None]: ...
    def reject(self, record: ReadRecord, error: str) -> Pending[DeadLetter | None]: ...
    def postpone(self, record: ReadRecord | None, delay: float) -> Pending[None]: ...
    def done(self, record: ReadRecord | None) -> None: ...
    def give_back(self, record: ReadRecord | None, delay: float) -> None: ...
    def set_state(self, state: _Bytes) -> None: ...
    def append(self, parts: list[tuple[str, Records]]) -> Pending[list[Appended]]: ...

@final
class Jobs:
    def __iter__(self) -> Self: ...
    def __next__(self) -> ReadRecord: ...

@final
class Lock:
    def acquire(self) -> Pending[tuple[int, Acknowledgement]]: ...
    def release(self) -> Pending[None]: ...
    def wait_lost(self, timeout: float | None) -> Pending[bool]: ...
    @property
    def held(self) -> bool: ...
    @property
    def loss(self) -> Error | None: ...

@final
class Session:
    @property
    def token(self) -> str: ...
    def join(self, token: str) -> None: ...
    def forget(self, log: str) -> None: ...
    def observe(self, log: str, appended: Appended) -> None: ...

@final
class Seen:
    """What a merged view had for one key. Pass it to the write that replaces it."""

    @property
    def siblings(self) -> list[Sibling]:
        """The concurrent versions, deletions included, sorted by timestamp, site and offset."""
    @property
    def last(self) -> bytes | None:
        """The value of the last sibling (last write wins). `None` if it is a deletion or there is none."""
    @property
    def age(self) -> float | None:
        """The view had every write that any site acknowledged more than this many seconds earlier. `None`: unknown."""
    def merge(self, merge: Callable[[list[bytes]], _T]) -> _T:
        """Returns the result of `merge` for the siblings' values, in their order and without deletions."""
    def draft(self, value: Any, *, revising: Record | None = None) -> Record:
        """Builds a write that replaces these siblings, to stage in an outbox for your site's log. `None` deletes.

        With `revising`, it replaces that earlier draft and what that replaces instead. Stage them in order.
        """

@final
class View:
    def __new__(
        cls, client: Client, name: str, sites: Sequence[str], writing_at: str | None, saved: bytes | None
    ) -> Self: ...
    def ready(self) -> Pending[None]: ...
    def get(self, key: _Bytes) -> Seen: ...
    def keys(self) -> list[bytes]: ...
    def save(self) -> bytes: ...
    def write(self, write: Record, seen: Seen) -> Pending[Appended]: ...
    def close(self) -> None: ...

@final
class Stream:
    def more(self) -> Pending[list[tuple[object, int | None]]]: ...
    def close(self) -> None: ...

@final
class Cache:
    def get(self, keys: list[Key], freshness: _Freshness) -> Pending[FoundMany]: ...
    @property
    def age(self) -> float | None: ...
    @property
    def failure(self) -> Error | None: ...
    def close(self) -> None: ...

@final
class Table:
    def get(self, keys: list[Key], freshness: _Freshness) -> Pending[FoundMany]: ...
    def scan(
        self,
        prefix: Key,
        from_key: Key,
        to_key: Key | None,
        from_offset: int | None,
        max_rows: int | None,
        reverse: bool,
        keys_only: bool,
        freshness: _Freshness,
    ) -> Stream: ...
    def follow(self, prefix: Key, resume_timeout: float | None, freshness: _Freshness) -> Stream: ...
    def delete_prefix(self, prefix: Key, writer_epoch: int | None) -> Pending[DeletedRows]: ...
    def cached(self, prefix: Key, level: Level | None) -> Pending[Cache]: ...

@final
class Staged:
    def delivered(self) -> Pending[Appended | None]: ...

@final
class Outbox:
    def __new__(
        cls,
        client: Client,
        folder: str | PathLike[str],
        log: str,
        max_bytes: int,
        keep_delivered: int,
        writer_epoch: int | None,
        recover: bool,
    ) -> Self: ...
    def stage(self, records: Records) -> tuple[Pending[int], Staged]: ...
    def flush(self) -> Pending[None]: ...
    def status(self) -> Pending[OutboxStatus]: ...
    def close(self) -> Pending[None]: ...

@final
class Client:
    def __new__(
        cls,
        site: Site,
        other_sites: list[Site],
        wait_for_switch: bool,
        timeout: float,
        connect_timeout: float,
        route: str | None,
        ack_level: Ack,
        zone: str,
        pack_batches: bool,
    ) -> Self: ...
    @property
    def endpoints(self) -> list[str]: ...
    def take_notice(self, log: str) -> tuple[str, str, str] | None: ...
    def with_timeout(self, timeout: float) -> Client: ...
    def with_route(self, name: str) -> Client: ...
    def single_logs(self) -> Client: ...
    def with_ack(self, name: Ack) -> Client: ...
    def close(self) -> Pending[None]: ...
    def append(
        self,
        log: str,
        records: Records,
        session: Session | None,
        expected_offset: int | None,
        writer_epoch: int | None,
        incarnation: int | None,
        producer: tuple[str, int] | None,
        receipt: bool,
    ) -> Pending[Appended]: ...
    def append_multi(
        self, parts: list[Part], acknowledgements: list[Acknowledgement], receipt: bool
    ) -> Pending[list[Appended]]: ...
    def producer(
        self,
        log: str,
        resume: tuple[str, int] | None,
        writer_epoch: int | None,
        incarnation: int | None,
        max_bytes_in_flight: int | None,
        max_batches_in_flight: int | None,
        delivery_timeout: float | None,
    ) -> Producer: ...
    def end_producer(self, log: str, id: str, incarnation: int | None) -> Pending[bool]: ...
    def read(
        self,
        log: str,
        session: Session | None,
        from_offset: int | None,
        from_timestamp_ms: int | None,
        last: int | None,
        to_offset: int | None,
        max_records: int | None,
        level: Level | None,
        at_least: Position | Iterable[Position] | None,
        bookmark: str | None,
        on_unmet: str,
        incarnation: int | None,
    ) -> Feed: ...
    def tail(
        self,
        log: str,
        session: Session | None,
        from_offset: int | None,
        from_timestamp_ms: int | None,
        last: int | None,
        level: Level | None,
        at_least: Position | Iterable[Position] | None,
        bookmark: str | None,
        on_unmet: str,
        incarnation: int | None,
        resume_timeout: float | None,
        skip_trimmed: bool,
    ) -> Feed: ...
    def lock(self, name: str, lease: float, wait: float | None, holder: str) -> Lock: ...
    def session(self) -> Session: ...
    def table(self, name: str, session: Session | None, incarnation: int | None, partition: int | None) -> Table: ...
    def write_tables(self, writes: list[Write], session: Session | None) -> Pending[list[Appended]]: ...

@final
class Logs:
    def __new__(cls, client: Client) -> Self: ...
    def create_log(
        self, name: str, if_absent: bool, level: Level | None, retention: Retention | None
    ) -> Pending[CreatedLog]: ...
    def create_table(
        self,
        name: str,
        if_absent: bool,
        level: Level | None,
        retention: Retention | None,
        limits: TableLimits | None,
        default_ttl: float | None,
    ) -> Pending[CreatedLog]: ...
    def set_default_ttl(self, name: str, ttl: float | None, incarnation: int | None) -> Pending[LogInfo]: ...
    def set_table_limits(
        self, name: str, limits: TableLimits | None, unset: Sequence[str], incarnation: int | None
    ) -> Pending[LogInfo]: ...
    def describe_log(
        self,
        name: str,
        session: Session | None,
        level: Level | None,
        at_least: Position | Iterable[Position] | None,
        bookmark: str | None,
        on_unmet: str,
    ) -> Pending[Description]: ...
    def list_logs(self, prefix: str, page: str | None) -> Pending[tuple[list[LogInfo], str | None]]: ...
    def list_available_logs(
        self, prefix: str, page: str | None
    ) -> Pending[tuple[list[LogInfo], str | None, list[int], bool]]: ...
    def trim_log(self, name: str, before_offset: int, incarnation: int | None) -> Pending[Trim]: ...
    def delete_log(self, name: str, incarnation: int | None) -> Pending[Position]: ...
    def fence(self, log: str, min_epoch: int | None, incarnation: int | None) -> Pending[Fence]: ...
    def set_read_level(self, name: str, level: Level | None, incarnation: int | None) -> Pending[LogInfo]: ...
    def set_retention(
        self, name: str, retention: Retention | None, unset: Sequence[str], incarnation: int | None, dry_run: bool
    ) -> Pending[Retained]: ...

@final
class Cursors:
    def __new__(cls, client: Client) -> Self: ...
    def consume(
        self,
        log: str,
        cursor: str,
        shared: bool,
        worker: str,
        lease: float,
        max_records: int | None,
        dead_letter: tuple[int, str] | None,
        start: Place,
        is_topic: bool,
        retry_delay: RetryDelay | None,
        job_timeout: float | None,
    ) -> Consumer: ...
    def claim(
        self,
        log: str,
        cursor: str,
        attempt: str | None,
        worker: str,
        lease: float,
        max_records: int,
        max_deliveries: int | None,
        create: str | None,
        start: Place,
    ) -> Pending[Claimed]: ...
    def acknowledge(self, acknowledgement: Acknowledgement, untried_from: int | None) -> Pending[int]: ...
    def cursors(self, log: str) -> Pending[list[CursorInfo]]: ...
    def list_cursors(
        self, log_prefix: str, topic: str | None, cursor_prefix: str, cursor: str | None, page: str | None
    ) -> Pending[tuple[list[ListedCursor], str | None]]: ...
    def cursor(self, log: str, name: str) -> Pending[CursorInfo]: ...
    def move_cursor(self, log: str, name: str, to: Place, shared: bool) -> Pending[CursorInfo]: ...
    def hold(
        self, log: str, name: str, max_bytes: int | None, max_age: float | None, unset: Sequence[str], shared: bool
    ) -> Pending[CursorInfo]: ...
    def delete_cursor(self, log: str, name: str) -> Pending[bool]: ...

@final
class Topics:
    def __new__(cls, client: Client) -> Self: ...
    def create_topic(
        self, name: str, partitions: int, if_absent: bool, settings: list[tuple[str, str]]
    ) -> Pending[bool]: ...
    def topic_producer(self, topic: str, writer_epoch: int | None) -> TopicProducer: ...
    def list_topics(self, prefix: str) -> Pending[list[TopicInfo]]: ...
    def defaults(self) -> Pending[TopicDefaults]: ...
    def grow(self, name: str, partitions: int) -> Pending[None]: ...
    def delete(self, name: str) -> Pending[None]: ...
    def read(
        self, topic: str, from_timestamp_ms: int | None, last: int | None, max_records: int | None, level: Level | None
    ) -> Stream: ...
    def tail(
        self,
        topic: str,
        from_oldest: bool,
        from_timestamp_ms: int | None,
        last: int | None,
        level: Level | None,
        resume_timeout: float | None,
        skip_trimmed: bool,
    ) -> Stream: ...
    def scan(
        self,
        topic: str,
        prefix: Key,
        from_key: Key,
        to_key: Key | None,
        max_rows: int | None,
        reverse: bool,
        keys_only: bool,
        level: Level | None,
    ) -> Stream: ...
    def rewind(self, topic: str, cursor: str, to: str | int) -> Pending[list[CursorInfo]]: ...
    def lag(self, topic: str) -> Pending[list[GroupLag]]: ...

@final
class Schedule:
    def __new__(cls, client: Client, log: str) -> Self: ...
    def append(self, record: Record, after: float | None, at_ms: int | None, id: Key | None) -> Pending[bytes]: ...
    def cancel(self, id: Key) -> Pending[bool]: ...
    def list_from(self, from_id: Key) -> Pending[tuple[list[Scheduled], bytes | None]]: ...

def next_log() -> tuple[int, str] | None: ...
def end_log() -> None: ...
