"""What calls about tables take and return."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from .results import ReadHeader, Records

Key = str | bytes
"""At most 4 KiB. Text is encoded as UTF-8."""

Expect = Mapping[str, int | None] | Mapping[bytes, int | None] | Mapping[Key, int | None]
"""Conditions of a write, at most 64: the offset that the row of each key must have. `None`: it must have no row."""


@dataclass(frozen=True)
class Write:
    """What an atomic write changes in one of its tables, and the conditions for that table."""

    log: str
    records: Records
    expect: Expect = field(default_factory=dict[Key, int | None])
    expected_offset: int | None = None
    writer_epoch: int | None = None
    incarnation: int | None = None
    producer: tuple[str, int] | None = None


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


@dataclass(frozen=True)
class Found:
    """The answer about one key."""

    row: Row | None
    header: ReadHeader
    local: bool
    """Whether a cache answered from its memory."""


@dataclass(frozen=True)
class FoundMany:
    """The answer about several keys, all from one state."""

    rows: list[Row]
    """In the order of the request. Keys without a row are left out."""
    header: ReadHeader
    local: bool
    """Whether a cache answered from its memory."""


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
