"""Free ports on loopback, for tests in Python. Each suite has a symbolic link to this file.

It uses the locks of local/src/ports.rs, so that tests in all languages can run at the same time: a UDP socket
on the first port of a block reserves that block.
"""

import contextlib
import errno
import random
import socket

_FIRST = 12_000
_BLOCK = 32
_END = _FIRST + 600 * _BLOCK


def reserve(count: int) -> int:
    """Reserves consecutive ports until this program exits, and returns the first."""
    candidates = range(_FIRST, _END - count, _BLOCK)
    for first in random.sample(candidates, len(candidates)):
        try:
            _take(range(first, first + count))
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
        else:
            return first
    raise RuntimeError(f"no {count} consecutive ports are free")


def _take(ports: range) -> None:
    with contextlib.ExitStack() as opened:
        locks = {port: opened.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for port in ports[::_BLOCK]}
        for port, lock in locks.items():
            lock.bind(("127.0.0.1", port))
        for port in ports:
            _check_free(port)
        # A detached descriptor stays open until the program exits.
        for lock in locks.values():
            lock.detach()


def _check_free(port: int) -> None:
    # It must not listen: a child that another thread is starting holds a copy of the socket for a moment,
    # and a listening copy would keep the caller from using the port.
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        probe.bind(("127.0.0.1", port))
