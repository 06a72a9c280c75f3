"""Turns the client's notices about topics into warnings."""

from __future__ import annotations

import inspect
import warnings
from pathlib import Path

from . import _native
from .errors import TopicWarning

_PACKAGE = Path(__file__).parent

_FOR_WHOLE_TOPIC = {
    "read": "read_topic",
    "tail": "tail_topic",
    "consume": "consume_topic",
}


class Notices:
    """A client's notices about one log."""

    __slots__ = ("_client", "_log")

    def __init__(self, client: _native.Client, log: str) -> None:
        self._client = client
        self._log = log

    def warn(self) -> None:
        """Issues a warning for each new notice."""
        while (notice := self._client.take_notice(self._log)) is not None:
            warnings.warn(self._text(*notice), TopicWarning, stacklevel=_own_frames())

    def _text(self, kind: str, call: str, detail: str) -> str:
        whole = _FOR_WHOLE_TOPIC.get(call, "read_topic or scan_topic")
        match kind:
            case "one_partition":
                return (
                    f"the topic {self._log!r} has {detail} partitions, and this worker covers only partition 0; "
                    f"for all of them, use {whole}, and to mean only this one, Client.single_logs"
                )
            case "skips_compacted":
                return f"this call leaves out the compacted records of {self._log!r}; {whole} includes them"
            case "unanswered":
                return f"the partitions {detail} of {self._log!r} could not be searched, and may have rows of the key"
            case _:
                return detail


def _own_frames() -> int:
    """Counts the frames of this package on the stack, including this one. That is the program's `stacklevel`."""
    count = 0
    frame = inspect.currentframe()
    while frame is not None and _PACKAGE in Path(frame.f_code.co_filename).parents:
        count += 1
        frame = frame.f_back
    return count
