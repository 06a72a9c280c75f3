"""Passes the client's log on to the logger `quorate` of `logging`."""

from __future__ import annotations

import atexit
import logging
import os
import threading

from . import _native

_LOGGER = logging.getLogger("quorate")

# By process id. There is no lock, because a fork could leave it locked in the child.
_threads: dict[int, threading.Thread] = {}


def _forward() -> None:
    while (entry := _native.next_log()) is not None:
        level, text = entry
        _LOGGER.log(level, "%s", text)


def _end(process: int, thread: threading.Thread) -> None:
    if process == os.getpid():
        _native.end_log()
        thread.join()


def begin() -> None:
    """Starts forwarding, once per process."""
    thread = threading.Thread(target=_forward, name="quorate-log", daemon=True)
    if _threads.setdefault(os.getpid(), thread) is thread:
        thread.start()
        atexit.register(_end, os.getpid(), thread)
