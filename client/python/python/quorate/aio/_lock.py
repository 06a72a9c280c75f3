"""Holding a lock."""

from __future__ import annotations

import asyncio
from types import TracebackType

from .. import _native
from ..claims import Acknowledgement
from ..errors import Closed, LockLost

# asyncio only
from ._interruption import Interruption

# end
from ._wait import settle, wait

# After a cancellation, Ctrl-C or a loss, the release gets this long. Without it, others wait for the lease to expire.
RELEASE_GRACE = 1.0


class Lock:
    """A lock, from `Client.lock`. It is held for one `with` block, and its lease is renewed in the background.

    It is lost if its holder is evicted, or if 70% of the lease pass without a renewal. The program must then stop
    within the rest of the lease. A lock that is lost stays lost, and the end of its block raises `LockLost`.
    """

    def __init__(
        self,
        lock: _native.Lock,
        name: str,
        # asyncio only
        cancel_on_loss: bool,
        # end
    ) -> None:
        self._lock = lock
        self._name = name
        self._grant: tuple[int, Acknowledgement] | None = None
        # asyncio only
        self._cancel_on_loss = cancel_on_loss
        self._interruption: Interruption | None = None
        # end

    async def __aenter__(self) -> Lock:
        acquiring = self._lock.acquire()
        try:
            self._grant = await wait(acquiring)
        except BaseException as error:
            await settle(self._lock.release(), type(error), RELEASE_GRACE)
            raise
        # asyncio only
        if self._cancel_on_loss:
            self._interruption = Interruption(self._lock.wait_lost(None))
        # end
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        # asyncio only
        if self._interruption is not None and self._interruption.end() and kind is asyncio.CancelledError:
            kind = None
        # end
        releasing = self._lock.release()
        if self.lost:
            # The cluster may be unreachable, so this waits only as long as after an interruption.
            await settle(releasing, BaseException, RELEASE_GRACE)
            if kind is None:
                self.check()
        elif kind is None:
            await wait(releasing)
        else:
            await settle(releasing, kind, RELEASE_GRACE)

    def _granted(self) -> tuple[int, Acknowledgement]:
        if self._grant is None:
            raise Closed(f"the lock {self._name!r} was not taken; use it in a `with` statement")
        return self._grant

    @property
    def token(self) -> int:
        """The fencing token: higher than that of every earlier holder. Send it with each write to another system, and
        make that system refuse a token that is lower than one it has seen."""
        return self._granted()[0]

    def acknowledgement(self) -> Acknowledgement:
        """Returns an acknowledgement with which `Client.append_multi` appends only while this lock is held.

        The names of the lock and of the logs must have the same `{tag}`.

        >>> created = await client.create_log("{7}/bills")
        >>> async with client.lock("{7}/billing") as lock:
        ...     parts = [quorate.Part("{7}/bills", "pay for tea")]
        ...     await client.append_multi(parts, acknowledgements=[lock.acknowledgement()])
        [Appended(first_offset=0, next_offset=1)]
        """
        return self._granted()[1]

    @property
    def lost(self) -> bool:
        """Whether the lock was lost. It makes no request."""
        return self._lock.loss is not None

    def check(self) -> None:
        """Raises `LockLost` if the lock was lost, and `Closed` outside its block. It makes no request."""
        is_held = self._lock.held
        if (loss := self._lock.loss) is not None:
            raise LockLost(f"the lock {self._name!r} was lost: {loss}") from loss
        if not is_held:
            raise Closed(f"the lock {self._name!r} is held only in its `with` block")

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Returns `True` as soon as the lock is lost or its block has ended, or `False` after `timeout` seconds."""
        return await wait(self._lock.wait_lost(timeout))
