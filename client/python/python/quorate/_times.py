"""Moments that a program gives as arguments."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone

from .errors import Invalid

_EPOCH = datetime.fromtimestamp(0, timezone.utc)


def unix_ms(moment: datetime) -> int:
    """Returns the milliseconds since the Unix epoch, rounded up. An earlier moment counts as the epoch."""
    if not isinstance(moment, datetime):
        raise TypeError(f"a moment is a datetime with a time zone, not {moment!r}")
    if moment.utcoffset() is None:
        raise Invalid(f"{moment} has no time zone; for this machine's zone, call its method astimezone()")
    milliseconds, rest = divmod(moment - _EPOCH, timedelta(milliseconds=1))
    return max(milliseconds + bool(rest), 0)
