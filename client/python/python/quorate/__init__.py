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
from ._native import Appended, Batch, Position, ReadRecord, Record
from .aio import Client, Consumer, Delivery, Producer, Reader, Session, Ticket, connect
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
    Part,
    ReadHeader,
    Retained,
    Retention,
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
    "Part",
    "Position",
    "Producer",
    "ReadHeader",
    "ReadRecord",
    "Reader",
    "Record",
    "Retained",
    "Retention",
    "Session",
    "Ticket",
    "TooStale",
    "Trim",
    "Trimmed",
    "Unavailable",
    "connect",
    "sync",
]
