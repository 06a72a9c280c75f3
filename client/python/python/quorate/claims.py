"""Plain claims and acknowledgements: see `Client.claim`."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from ._native import Position
from .errors import Invalid
from .results import Missed

Offsets = range | Iterable[int | range]
"""A range of offsets, or several offsets and ranges."""


@dataclass(frozen=True)
class Acknowledgement:
    """What a worker has done with the records of a claim. `Claimed.acknowledgement` fills in the first four fields."""

    log: str
    cursor: str
    claim: int
    incarnation: int | None = None
    """Without it, the claim may be mistaken for one of a log that was created again under the same name."""
    done: Offsets = ()
    """On an ordered cursor, this includes all earlier records."""
    back: Offsets = ()
    """To be delivered again. On an ordered cursor, this ends the claim."""
    release: bool = False
    """Gives back everything that is left, and ends the claim."""
    delay: float = 0.0
    """Seconds before the records that are given back are delivered again."""
    lease: float | None = None
    """Renews the lease for so many seconds."""
    state: str | bytes | None = None
    """Up to 4 KiB, stored with the cursor and returned with each claim."""


@dataclass(frozen=True)
class Handed:
    """Consecutive records of a claim."""

    from_offset: int
    to_offset: int | None
    """Exclusive. `None` on an ordered cursor: the claim includes all later records."""
    deliveries: int
    """How often they were handed out, this time included."""


@dataclass(frozen=True)
class Claimed:
    """The answer to a claim."""

    log: str
    cursor: str
    claim: int | None
    """The number of the claim. `None`: there is nothing for this worker at the moment."""
    attempt: str
    """A claim with the same attempt returns the same records, with a new lease."""
    handed: list[Handed]
    holder: str | None
    """A worker that has records of this cursor, if this worker gets none."""
    retry_after: float | None
    """Seconds after which there may be something to claim, even without new records."""
    next_offset: int
    """Where new records for this cursor will begin."""
    state: bytes
    """What an acknowledgement has stored with the cursor."""
    missed: Missed | None
    incarnation: int
    position: Position
    """Pass it to the reads of these records, as `at_least`."""

    def acknowledgement(
        self,
        *,
        done: Offsets = (),
        back: Offsets = (),
        release: bool = False,
        delay: float = 0.0,
        lease: float | None = None,
        state: str | bytes | None = None,
    ) -> Acknowledgement:
        """Returns an acknowledgement of this claim, for `Client.acknowledge` or `Client.append_multi`."""
        if self.claim is None:
            raise Invalid("nothing was claimed, so there is nothing to acknowledge")
        return Acknowledgement(
            self.log, self.cursor, self.claim, self.incarnation, done, back, release, delay, lease, state
        )
