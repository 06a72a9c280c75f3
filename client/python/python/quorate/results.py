"""What calls about logs return. Times are in seconds if they are spans, and in milliseconds since the Unix epoch if
they are moments."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Literal

from ._native import Position, ReadRecord, Record


@dataclass(frozen=True)
class Bounded:
    """A level of reads: the answer includes everything that was acknowledged more than this many seconds earlier."""

    seconds: float


Level = Literal["linearizable", "eventual"] | Bounded
"""How fresh the answer to a read is.

`"linearizable"` includes everything that was acknowledged before. `"eventual"` is whatever the replica has.
"""

OnUnmet = Literal["wait", "redirect", "fail", "forward", "serve_and_mark"]
"""What a replica does if it is not as fresh as a read requires."""

Route = Literal["leader", "spread", "nearest", "least_loaded"]
"""Which replicas reads go to."""

Ack = Literal["quorum", "all", "all-applied"]
"""How many copies there are when an append is answered.

`"quorum"`: a majority of the voters has it on disk. `"all"`: every voter has. `"all-applied"`: in addition, every
member, read replicas included, shows it to readers.
"""

Place = Literal["oldest", "end"] | int
"""A point in a log: its oldest record, after its newest one, or an offset."""

AnyRecord = str | bytes | bytearray | memoryview | Record | ReadRecord | Mapping[str, Any]
"""A record to append. Text is encoded as UTF-8. A mapping has the arguments of `Record`, such as
`{"key": "k", "value": {"id": 1}}`."""

Records = AnyRecord | Iterable[AnyRecord]
"""One record to append, or several."""


@dataclass(frozen=True)
class Part:
    """What an atomic append adds to one of its logs, and the conditions for that log."""

    log: str
    records: Records
    expected_offset: int | None = None
    writer_epoch: int | None = None
    incarnation: int | None = None
    producer: tuple[str, int] | None = None


@dataclass(frozen=True)
class Retention:
    """Limits on what a log keeps. As soon as one is exceeded, the oldest batches are trimmed."""

    max_age: float | None = None
    """Seconds."""
    max_bytes: int | None = None
    max_records: int | None = None
    refuse_when_full: bool = False
    """For `max_bytes` and `max_records`: appends fail, and the old records stay."""
    delete_idle: float | None = None
    """An empty log is deleted after this many seconds without an append."""
    trim_acknowledged: bool = False
    """Records are trimmed within seconds once all cursors have acknowledged them. No effect without cursors."""


@dataclass(frozen=True)
class TableLimits:
    """Limits on the rows of a table. Its log has a `Retention` of its own."""

    max_bytes: int | None = None
    """A write that would make the rows grow past this raises `TableFull`."""
    keep_deletions: float | None = None
    """For how many seconds deletions are remembered, for scans by offset. `None`: one day."""


@dataclass(frozen=True)
class TableInfo:
    """The rows of a table."""

    keys: int
    size: int
    """The size of their serialized records, in bytes."""
    limits: TableLimits
    incomplete: bool
    """The table is a copy that still lacks rows. Gets and scans raise `Unavailable`."""
    default_ttl: float | None = None
    """After how many seconds rows without a `ttl` of their own expire."""


@dataclass(frozen=True)
class LogInfo:
    """A log."""

    name: str
    incarnation: int
    """Distinguishes the log from earlier ones of the same name."""
    start_offset: int
    """The first record that can be read."""
    next_offset: int
    """The end: where the next record will be."""
    writer_epoch: int | None
    """`None` if the log was never fenced."""
    created_ms: int
    last_timestamp_ms: int
    """Time of the newest record. 0 if there never was one."""
    stored_bytes: int
    level: Level | None
    """The level for reads that don't name one."""
    retention: Retention | None
    archive_reads: bool = False
    """Reads below `start_offset` are served from the archive."""
    copying: str | None = None
    """Identifies the restore that is writing this log. Until it is finished, changes fail with `READ_ONLY`."""
    mirror: str | None = None
    """The link through which this log is a copy of a log at another site. Changes fail with `READ_ONLY`."""
    partial: bool = False
    """The copy is catching up. It may have only a part of an atomic append, and its cursors may lag its records."""
    table: TableInfo | None = None
    """`None` unless the log is a table."""


@dataclass(frozen=True)
class ReadHeader:
    """Which state of a log an answer shows."""

    position: Position
    """Pass it to a later read, as `at_least`, that must not go back in time."""
    age: float | None
    """The answer includes everything that was acknowledged more than this many seconds earlier. `None`: unknown."""
    served_by: int
    """The node that answered."""
    leader: str | None
    start_offset: int
    next_offset: int
    incarnation: int
    level: Level | None
    """The level that the answer meets."""
    entries_behind: int
    position_unmet: bool
    """The answer lacks a position in `at_least`, or the bookmark. Only with `on_unmet="serve_and_mark"`."""
    zone: str
    """The zone of the node that answered. Empty: unknown."""

    @property
    def bookmark(self) -> str:
        """The end of the log in this state. Pass it to a later read, at any site, that must not go back in time."""
        return f"{self.incarnation}:{self.next_offset}"


@dataclass(frozen=True)
class Description:
    """A log's description, and how fresh it is."""

    log: LogInfo
    header: ReadHeader


@dataclass(frozen=True)
class AvailableLogs:
    """The logs of the groups that have answered, sorted by name."""

    logs: list[LogInfo]
    missing_groups: list[int]
    """The groups whose logs may be left out. The list is complete if there are none, and no site is lacking."""
    lacks_first_site: bool = False
    """The first of several sites was down, so the logs that no link covers are left out."""


@dataclass(frozen=True)
class CreatedLog:
    """A log that was created or already existed."""

    log: LogInfo
    created: bool
    """Whether this call created it."""
    position: Position


@dataclass(frozen=True)
class Fence:
    """The result of a fence: the log has a new writer."""

    writer_epoch: int
    """For the appends of the new writer."""
    incarnation: int
    next_offset: int
    """All records of earlier writers are before it."""
    position: Position


@dataclass(frozen=True)
class Trim:
    """The result of a trim."""

    start_offset: int
    position: Position


@dataclass(frozen=True)
class Retained:
    """A log with a new retention."""

    log: LogInfo
    first_kept_offset: int
    """Records before it are trimmed within a few seconds."""


@dataclass(frozen=True)
class Missed:
    """Records that went, because of a trim or of the log's retention, before they were acknowledged."""

    offsets: range
    """Others in between may have been acknowledged."""
    records: int
    """Their number."""


@dataclass(frozen=True)
class RetryDelay:
    """How long a failed record waits. The delay doubles with each attempt, and jitter adds up to half.

    No delay is shorter than `first` or longer than `longest` seconds, which is at most a day.
    """

    first: float
    longest: float


@dataclass(frozen=True)
class DeadLetter:
    """A record that a worker has moved to its dead-letter log."""

    offset: int
    """In the log that it came from."""
    log: str
    """The dead-letter log."""
    attempts: int
    error: str
    """Why the last attempt failed."""


@dataclass(frozen=True)
class CursorClaim:
    """A worker's claim on records of a cursor."""

    claim: int
    worker: str
    """The worker's name."""
    lease_left: float
    """Seconds until other workers may take over. 0: the lease has expired."""


@dataclass(frozen=True)
class CursorHold:
    """What a cursor holds back from its log's retention: records that are within both limits."""

    max_bytes: int | None
    max_age: float | None
    """Seconds."""


@dataclass(frozen=True)
class CursorJobs:
    """A cursor's unacknowledged records by state. Of an ordered cursor, only the first can be running or delayed."""

    ready: int
    """A worker can claim them now."""
    running: int
    """They are with a worker whose lease has not expired."""
    delayed: int
    """They were given back, with a delay that has not passed."""
    full: bool
    """The cursor is at one of its limits, and hands out no new records."""


@dataclass(frozen=True)
class CursorInfo:
    """A cursor: a named position in a log."""

    name: str
    shared: bool
    """Whether many workers share the records. Otherwise one at a time gets all of them, in order."""
    offset: int
    """Everything before it is acknowledged."""
    behind_records: int
    """The number of unacknowledged records."""
    behind_bytes: int
    """The size of the batches from `offset` on."""
    oldest_ms: int | None
    """When the oldest of these records was appended. `None`: there is none."""
    claims: list[CursorClaim]
    state: bytes
    """The state that a worker has stored with the cursor."""
    hold: CursorHold | None
    missed_records: int
    """The number of records that went before they were acknowledged."""
    dead_letters: int = 0
    """The number of records that workers have moved to a dead-letter log."""
    dead_letter_log: str | None = None
    """Where the last one was moved."""
    jobs: CursorJobs | None = None
    """`None` if the node does not report it."""


@dataclass(frozen=True)
class Sibling:
    """A version of a key in a merged view that no write has replaced. The `value` of a deletion is `None`."""

    site: str
    offset: int
    timestamp_ms: int
    value: bytes | None


@dataclass(frozen=True)
class OutboxStatus:
    """The state of an outbox. Records are counted from the creation of its folder."""

    staged: int
    """The number of records that were staged, including delivered ones."""
    delivered: int
    """How many of them are known to be in the log, or were set aside."""
    size: int
    """The size of the batches in the folder, in bytes."""
    repaired_bytes: int
    """The size of the incomplete batch that was cut off when the folder was opened."""
    waiting: str | None
    """Why the last attempt to deliver failed. There will be another one."""
    stopped: str | None
    """Why nothing more is delivered until the outbox is reopened."""
    set_aside: int = 0
    """The number of refused records in the folder. `quorate outbox` lists and exports them."""
