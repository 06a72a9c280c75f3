"""What calls about tables take and return."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from ._native import Position
from .results import ReadHeader, Records

Key = str | bytes
"""At most 4 KiB. Text is encoded as UTF-8."""

Expected = int | str | None
"""The version or the offset that a key's row must have. `None`: the key must have no row. `"any"`: it must have one."""

Expect = Mapping[str, Expected] | Mapping[bytes, Expected] | Mapping[Key, Expected]
"""Conditions of a write, at most 64."""


@dataclass(frozen=True)
class Write:
    """What an atomic write changes in one of its tables, and the conditions for that table."""

    log: str
    records: Records = ()
    """Without any, the table is only checked. Another write of the same call must then have records."""
    expect: Expect = field(default_factory=dict[Key, int | None])
    expected_offset: int | None = None
    writer_epoch: int | None = None
    incarnation: int | None = None
    producer: tuple[str, int] | None = None
    partition: int | None = None
    """Uses only this partition of a topic, instead of searching all for the keys."""


@dataclass(frozen=True)
class Row:
    """The latest record of a key."""

    key: bytes
    value: bytes
    offset: int
    """The record's number in the log. It serves as the row's version."""
    timestamp_ms: int = field(repr=False)
    headers: list[tuple[str, bytes]] = field(repr=False)
    deleted: bool = field(repr=False)
    """Only a scan by offset returns deleted rows."""
    # Equality ignores these fields, so that a row equals one that a program builds from the six above.
    record_timestamp_ms: int | None = field(default=None, repr=False, compare=False)
    """The writer's time for the record, as Kafka's clients set it."""
    null_headers: list[int] = field(default_factory=list, repr=False, compare=False)
    """The indexes of the headers whose value is null rather than empty."""
    ttl: float | None = field(default=None, repr=False, compare=False)
    """The row expires so many seconds after `timestamp_ms`. `None`: the table's default applies."""


@dataclass(frozen=True)
class DeletedRows:
    """The result of a deletion by prefix. A read with its position or its bookmark reflects all deletions."""

    rows: int
    """Their number. It lacks those of a step whose answer was lost."""
    position: Position = field(repr=False)
    bookmark: str = field(repr=False)


@dataclass(frozen=True)
class Found:
    """The answer about one key."""

    row: Row | None
    header: ReadHeader
    local: bool
    """Whether a cache answered from its memory."""
    unanswered: list[int] = field(default_factory=list, repr=False)
    """The partitions of a topic that could not be searched. They may have newer rows."""
    version: str | None = field(default=None, repr=False)
    """The row's version, for `if_version`. Unlike its offset, it matches no row of another partition or table."""


@dataclass(frozen=True)
class FoundMany:
    """The answer about several keys. The rows of one partition are from one state."""

    rows: list[Row]
    """In the order of the request. Keys without a row are left out."""
    header: ReadHeader
    local: bool
    """Whether a cache answered from its memory."""
    unanswered: list[int] = field(default_factory=list, repr=False)
    """The partitions of a topic that could not be searched. They may have newer rows."""
    first_version: str | None = field(default=None, repr=False)
    """The version of the first row."""


@dataclass(frozen=True)
class Deleted:
    """The row of a key was removed."""

    key: bytes
    offset: int | None
    """`None` if a later scan has found the deletion."""


@dataclass(frozen=True)
class Synced:
    """A scan is complete: the events so far give the table as of `header.next_offset`."""

    header: ReadHeader = field(repr=False)


@dataclass(frozen=True)
class Rescan:
    """Changes were trimmed before the follower got to them, or a scan broke. The differences follow, then `Synced`."""


Event = Row | Deleted | Synced | Rescan
"""What a follower yields."""
