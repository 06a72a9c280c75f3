"""What calls raise.

Every error of a call says what went wrong (`kind`), what the call has done (`effect`), and whether another attempt
may succeed (`retryable`). The client has already retried everything that is safe to retry.
"""

from __future__ import annotations

from typing import Literal

Kind = Literal[
    "INVALID",
    "LOG_NOT_FOUND",
    "LOG_EXISTS",
    "LOG_RECREATED",
    "OFFSET_MISMATCH",
    "FENCED",
    "EPOCH_NOT_GRANTED",
    "SEQUENCE_GAP",
    "SEQUENCE_STALE",
    "SEQUENCE_REUSED",
    "PRODUCER_UNKNOWN",
    "TOO_MANY_PRODUCERS",
    "TRIMMED",
    "OUT_OF_RANGE",
    "CROSS_GROUP",
    "NOT_LEADER",
    "UNAVAILABLE",
    "RESOURCE_EXHAUSTED",
    "TOO_STALE",
    "BAD_POSITION",
    "DEADLINE",
    "SHUTTING_DOWN",
    "CORRUPT",
    "UNSUPPORTED",
    "INTERNAL",
    "NOT_AUTHENTICATED",
    "NOT_ALLOWED",
    "CONFLICT",
    "LOG_FULL",
    "CURSOR_NOT_FOUND",
    "CLAIM_LOST",
    "ALREADY_ACKNOWLEDGED",
    "QUOTA_EXCEEDED",
    "STORAGE_FULL",
    "READ_ONLY",
    "MIRROR_BEHIND",
    "KEY_MISMATCH",
    "TABLE_FULL",
    "PRODUCER_FENCED",
]
"""What went wrong. The manual's page about errors says for each kind what to do about it."""

Effect = Literal["NONE", "APPLIED", "UNKNOWN"]
"""What a failed call has done: nothing, and it never will; it took effect; or it may have, or may still."""


class TopicWarning(UserWarning):
    """A call has covered only a part of a topic. A client warns once for each log and cause."""


class Error(Exception):
    """A call failed. The subclasses are the kinds that programs often handle."""

    kind: Kind
    """What went wrong."""
    effect: Effect
    """What the call has done."""
    retryable: bool
    """Whether the same call may succeed later. If `effect` is `"UNKNOWN"`, it may then take effect twice, unless it has
    a producer or an expected offset."""

    endpoint: str | None = None
    """The node that was called last."""
    leader: str | None = None
    """The address of the leader, if the node that refused the call knows it."""
    retry_after: float = 0.0
    """The minimum wait before another attempt, in seconds."""
    limit: tuple[str, int] | None = None
    """The name and the value of the limit that was exceeded."""
    start_offset: int | None = None
    """The first offset that can be read, if it matters."""
    next_offset: int | None = None
    """Where the log ends, if it matters."""
    writer_epoch: int | None = None
    """The log's current writer epoch, if it matters."""
    next_sequence: int | None = None
    """The sequence that the log expects next from the producer, if it matters."""
    key: bytes | None = None
    """With `KeyMismatch`: the first key whose condition failed."""
    key_offset: int | None = None
    """With `KeyMismatch`: the offset of that key's row. `None`: it has none."""
    age: float | None = None
    """The age, in seconds, that the replica could have offered."""

    def __init__(
        self,
        message: str = "",
        kind: Kind = "INTERNAL",
        effect: Effect = "UNKNOWN",
        retryable: bool = False,
    ) -> None:
        super().__init__(message)
        self.kind = kind
        self.effect = effect
        self.retryable = retryable


class LogNotFound(Error):
    """No log has this name."""


class LogExists(Error):
    """A log with this name exists."""


class OffsetMismatch(Error):
    """The log does not end at the expected offset, but at `next_offset`."""


class KeyMismatch(Error):
    """The row of `key` is not the expected one, but the one at `key_offset`."""


class TableFull(Error):
    """The table has reached its limit of keys or bytes. Writes that don't make it grow still succeed."""


class Fenced(Error):
    """Another writer has taken over."""


class Trimmed(Error):
    """The records were trimmed. `start_offset` is the first one that can be read."""


class TooStale(Error):
    """The replica can't prove that it is as fresh as the read requires."""


class CursorNotFound(Error):
    """The log has no cursor of this name."""


class ClaimLost(Error):
    """Another worker has taken over the records, which the message names, or the cursor was moved or deleted.

    Discard your unfinished work. To continue, iterate over the same consumer again.

    >>> async with client.consume("orders", "billing") as deliveries:
    ...     await client.append("orders", "tea")
    ...     delivery = await anext(deliveries)
    ...     moved = await client.move_cursor("orders", "billing", "oldest")
    ...     try:
    ...         await delivery.append({"orders": "paid"})
    ...     except quorate.ClaimLost as error:
    ...         print(error.effect)
    ...     delivery = await anext(deliveries)
    ...     delivery.batch.values()
    Appended(first_offset=0, next_offset=1)
    NONE
    [b'tea']
    """


class LockTaken(Error):
    """Another program held the lock for as long as this one was willing to wait."""

    holder: str | None = None
    """The holder's name, if it has one."""
    token: int | None = None
    """The holder's fencing token, if it is known."""

    def __init__(
        self,
        message: str = "",
        kind: Kind = "CONFLICT",
        effect: Effect = "NONE",
        retryable: bool = True,
    ) -> None:
        super().__init__(message, kind, effect, retryable)


class LockLost(Error):
    """The lock was lost, so another program may hold it soon. `__cause__` has the reason.

    It is no `ClaimLost`, after which a worker may continue.
    """

    def __init__(
        self,
        message: str = "",
        kind: Kind = "CLAIM_LOST",
        effect: Effect = "NONE",
        retryable: bool = False,
    ) -> None:
        super().__init__(message, kind, effect, retryable)


class Unavailable(Error):
    """There is no quorum, no node can be reached, or the answer was lost."""


class DeadlineExceeded(Error, TimeoutError):
    """The call timed out."""


class Invalid(Error, ValueError):
    """An argument is out of range or exceeds a limit, which `limit` names."""

    def __init__(
        self,
        message: str = "",
        kind: Kind = "INVALID",
        effect: Effect = "NONE",
        retryable: bool = False,
    ) -> None:
        super().__init__(message, kind, effect, retryable)


class Closed(Error):
    """The client, the producer or the consumer was closed by this program. A call made after that does nothing."""

    def __init__(
        self,
        message: str = "",
        kind: Kind = "SHUTTING_DOWN",
        effect: Effect = "NONE",
        retryable: bool = False,
    ) -> None:
        super().__init__(message, kind, effect, retryable)


class Forked(Closed):
    """The object was opened before a fork, in the parent process. The call did nothing."""


class OutboxError(Error):
    """An outbox can't be opened, can't stage, or has stopped delivering. No staged record is dropped."""

    reason: Literal["locked", "unusable", "full", "damaged", "io", "set_aside", "diverged", "progress_lost", "lost"]
    """The last three mean that the folder was copied or restored, that the outbox's cursor is gone, and that the log
    has lost delivered records. See `recover` in `Client.outbox`. With `set_aside`, the log has refused a batch, and
    delivery continues without it."""


class Lost(Error):
    """The task behind a call has ended without a result: a bug in this package."""


_CLASSES: dict[str, type[Error]] = {
    "INVALID": Invalid,
    "LOG_NOT_FOUND": LogNotFound,
    "LOG_EXISTS": LogExists,
    "OFFSET_MISMATCH": OffsetMismatch,
    "KEY_MISMATCH": KeyMismatch,
    "TABLE_FULL": TableFull,
    "FENCED": Fenced,
    "TRIMMED": Trimmed,
    "TOO_STALE": TooStale,
    "CURSOR_NOT_FOUND": CursorNotFound,
    "CLAIM_LOST": ClaimLost,
    "UNAVAILABLE": Unavailable,
    "DEADLINE": DeadlineExceeded,
}


def from_sdk(message: str, kind: Kind, fields: dict[str, object]) -> Error:
    """Builds an error from the Rust SDK's description of it."""
    found = _CLASSES.get(kind, Error)
    if kind == "SHUTTING_DOWN" and not fields["retryable"]:
        # A node that stops says that another one may answer.
        found = Closed
    error = found(message, kind)
    vars(error).update(fields)
    return error
