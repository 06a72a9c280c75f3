"""The Python SDK of Quorate, a replicated log service.

```python
async with quorate.connect("127.0.0.1:7101") as client:
    done = await client.append("orders", ["first", b"second"])
    async with client.tail("orders", from_offset=done.first_offset) as records:
        async for record in records:
            print(record.offset, record.value)
```

`quorate.sync` has the same API for programs without asyncio: leave out `async` and `await`.
"""

from . import sync
from ._native import Appended, Batch, Position, ReadRecord, Record, Seen
from .aio import Client, Consumer, Delivery, Outbox, Producer, Reader, Session, Staged, Ticket, View, connect
from .claims import Acknowledgement, Claimed, Handed
from .errors import (
    ClaimLost,
    Closed,
    CursorNotFound,
    DeadlineExceeded,
    Error,
    Fenced,
    Forked,
    Invalid,
    LogExists,
    LogNotFound,
    OffsetMismatch,
    OutboxError,
    TooStale,
    Trimmed,
    Unavailable,
)
from .results import (
    Bounded,
    CreatedLog,
    CursorClaim,
    CursorHold,
    CursorInfo,
    DeadLetter,
    Description,
    Fence,
    LogInfo,
    Missed,
    OutboxStatus,
    Part,
    ReadHeader,
    Retained,
    Retention,
    Sibling,
    Trim,
)

__all__ = [
    "Acknowledgement",
    "Appended",
    "Batch",
    "Bounded",
    "ClaimLost",
    "Claimed",
    "Client",
    "Closed",
    "Consumer",
    "CreatedLog",
    "CursorClaim",
    "CursorHold",
    "CursorInfo",
    "CursorNotFound",
    "DeadLetter",
    "DeadlineExceeded",
    "Delivery",
    "Description",
    "Error",
    "Fence",
    "Fenced",
    "Forked",
    "Handed",
    "Invalid",
    "LogExists",
    "LogInfo",
    "LogNotFound",
    "Missed",
    "OffsetMismatch",
    "Outbox",
    "OutboxError",
    "OutboxStatus",
    "Part",
    "Position",
    "Producer",
    "ReadHeader",
    "ReadRecord",
    "Reader",
    "Record",
    "Retained",
    "Retention",
    "Seen",
    "Session",
    "Sibling",
    "Staged",
    "Ticket",
    "TooStale",
    "Trim",
    "Trimmed",
    "Unavailable",
    "View",
    "connect",
    "sync",
]
