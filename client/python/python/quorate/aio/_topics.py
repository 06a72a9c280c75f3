"""A client's calls about whole topics."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Literal

from .. import _native
from .._times import unix_ms
from ..results import CursorInfo, Level
from ..tables import Key
from ..topics import GroupLag, TopicDefaults, TopicInfo
from ._calls import Calls
from ._topic_producer import TopicProducer
from ._topic_reader import TopicReader, TopicScanner
from ._wait import wait


class TopicCalls(Calls):
    """The calls of a `Client` that cover all partitions. If one is lost or down, they raise an error that names it."""

    __slots__ = ()

    @property
    def _topics(self) -> _native.Topics:
        return _native.Topics(self._client)

    async def create_topic(
        self,
        name: str,
        *,
        partitions: int = 1,
        if_absent: bool = False,
        settings: Mapping[str, str | int] | None = None,
    ) -> bool:
        """Creates a topic, and returns whether it is new. With `if_absent`, an existing one stays as it is.

        `settings` are Kafka's. With `{"cleanup.policy": "compact"}`, the topic is also a `Table`.
        """
        texts = [(setting, str(value)) for setting, value in (settings or {}).items()]
        return await wait(self._topics.create_topic(name, partitions, if_absent, texts))

    async def topic_defaults(self) -> TopicDefaults:
        """Returns the cluster's defaults for new topics. `create_topic` doesn't apply them: they may delete records."""
        return await wait(self._topics.defaults())

    async def list_topics(self, prefix: str = "") -> list[TopicInfo]:
        """Returns the topics and plain logs whose names start with `prefix`, sorted by name.

        >>> created = await client.create_topic("clicks", partitions=2)
        >>> await client.grow_topic("clicks", partitions=3)
        >>> await client.list_topics()
        [TopicInfo(name='clicks', partitions=3), TopicInfo(name='orders', partitions=1)]
        """
        return await wait(self._topics.list_topics(prefix))

    async def grow_topic(self, name: str, *, partitions: int) -> None:
        """Adds partitions up to this total. Most keys then map to another partition, while their records stay."""
        await wait(self._topics.grow(name, partitions))

    async def delete_topic(self, name: str) -> None:
        """Deletes a topic with all its records and cursors."""
        await wait(self._topics.delete(name))

    def topic_producer(self, topic: str, *, writer_epoch: int | None = None) -> TopicProducer:
        """Returns a producer that appends each record to its key's partition.

        `writer_epoch` is for a topic that was fenced: see `fence`.
        """
        return TopicProducer(self._topics.topic_producer(topic, writer_epoch))

    def read_topic(
        self,
        topic: str,
        *,
        from_timestamp_ms: int | None = None,
        last: int | None = None,
        max_records: int | None = None,
        level: Level | None = None,
    ) -> TopicReader:
        """Returns the records of each partition in turn: all, those from a time on, or each partition's `last` few.

        That includes the records that compaction has kept, so offsets may have gaps.

        >>> created = await client.create_topic("clicks", partitions=2)
        >>> async with client.topic_producer("clicks") as clicks:
        ...     sent = await clicks.send_all({"key": key, "value": "home"} for key in ["ada", "bob"])
        >>> [(partition, record.key) async for partition, record in client.read_topic("clicks")]
        [(0, b'bob'), (1, b'ada')]
        """
        return TopicReader(self._topics.read(topic, from_timestamp_ms, last, max_records, level))

    def tail_topic(
        self,
        topic: str,
        *,
        from_oldest: bool = False,
        from_timestamp_ms: int | None = None,
        last: int | None = None,
        level: Level | None = None,
        resume_timeout: float | None = 60.0,
        skip_trimmed: bool = False,
    ) -> TopicReader:
        """Follows all partitions from their end, or from where you specify. Added partitions are read from their start.

        The other arguments are those of `read_topic` and `tail`.

        >>> async with client.tail_topic("orders") as records:
        ...     done = await client.append("orders", "tea")
        ...     await anext(records)
        (0, ReadRecord(offset=0, value=b'tea'))
        """
        return TopicReader(
            self._topics.tail(topic, from_oldest, from_timestamp_ms, last, level, resume_timeout, skip_trimmed)
        )

    def scan_topic(
        self,
        topic: str,
        prefix: Key = "",
        *,
        from_key: Key = "",
        to_key: Key | None = None,
        max_rows: int | None = None,
        reverse: bool = False,
        keys_only: bool = False,
        level: Level | None = None,
    ) -> TopicScanner:
        """Like `Table.scan` for all partitions of a compacted topic. If several have a key, its newest row counts.

        >>> created = await client.create_topic("users", partitions=2, settings={"cleanup.policy": "compact"})
        >>> for key in "bob", "ada":
        ...     done = await client.table("users").put(key, "tea")
        >>> [(partition, row.key) async for partition, row in client.scan_topic("users")]
        [(1, b'ada'), (0, b'bob')]
        """
        return TopicScanner(self._topics.scan(topic, prefix, from_key, to_key, max_rows, reverse, keys_only, level))

    async def rewind_topic(self, topic: str, cursor: str, to: Literal["oldest", "end"] | datetime) -> list[CursorInfo]:
        """Moves a cursor in all partitions, and creates it where it is missing. Returns it for each partition.

        Its workers lose their claims. After an error with the effect `"UNKNOWN"`, call it again.

        >>> done = await client.append("orders", ["tea", "cake"])
        >>> cursors = await client.rewind_topic("orders", "billing", "oldest")
        >>> await client.topic_lag("orders")
        [GroupLag(name='billing', kafka=False, by_partition=[2])]
        """
        return await wait(self._topics.rewind(topic, cursor, to if isinstance(to, str) else unix_ms(to)))

    async def topic_lag(self, topic: str) -> list[GroupLag]:
        """Returns how far each consumer group is behind."""
        return await wait(self._topics.lag(topic))
