"""What calls about whole topics, lists of cursors and schedules return."""

from __future__ import annotations

from dataclasses import dataclass, field

from ._native import Record
from .results import CursorInfo


@dataclass(frozen=True)
class TopicInfo:
    """A topic. A plain log is a topic of one partition."""

    name: str
    partitions: int
    settings: dict[str, str] = field(repr=False)
    """Those of Kafka's topic settings that were given a value."""


@dataclass(frozen=True)
class TopicDefaults:
    """What a topic gets if a Kafka client creates it. To use them, pass them to `Client.create_topic`."""

    partitions: int
    settings: dict[str, str]


@dataclass(frozen=True)
class GroupLag:
    """How far the workers with one cursor name, or one of Kafka's consumer groups, are behind in a topic."""

    name: str
    kafka: bool
    """Whether it is a group of Kafka's consumers."""
    by_partition: list[int]
    """The number of unacknowledged records in each partition. Where the group has no cursor yet, all records count."""

    @property
    def records(self) -> int:
        """The number of unacknowledged records in all partitions."""
        return sum(self.by_partition)


@dataclass(frozen=True)
class ListedCursor:
    """A cursor, and the log that it belongs to."""

    log: str
    cursor: CursorInfo


@dataclass(frozen=True)
class Scheduled:
    """A record that waits for its time."""

    id: bytes
    due_ms: int
    """When it will be appended, in milliseconds since the Unix epoch."""
    partition: int
    record: Record
