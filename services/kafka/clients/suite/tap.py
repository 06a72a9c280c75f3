"""A relay that notes how produced batches look on the wire. Some clients silently send them uncompressed."""

from __future__ import annotations

import contextlib
import socket
import struct
import threading
from collections.abc import Callable

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")

_PRODUCE = b"\0\0"
# A record batch's length, magic byte, attributes and producer id.
_BATCH = struct.Struct(">8xi4xb4xh20xq")


def last_batch(request: bytes) -> str | None:
    """Describes the batch that a Produce request ends with. Finding it by its length works in every version."""
    for start in range(len(request) - _BATCH.size):
        length, magic, attributes, producer = _BATCH.unpack_from(request, start)
        # In flexible versions, three empty lists of tagged fields follow.
        if magic == 2 and len(request) - (start + 12 + length) in (0, 3):
            return CODECS[attributes & 7] + (", idempotent" if producer >= 0 else "")
    return None


class Tap:
    """Forwards from `port` to `target`, and adds the description of each batch to `seen`."""

    def __init__(self, port: int, target: int, seen: set[str]) -> None:
        self._listener = socket.create_server(("127.0.0.1", port))
        self._target, self._seen = target, seen
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):  # closed
            while True:
                threading.Thread(target=self._relay, args=(self._listener.accept()[0],), daemon=True).start()

    def _relay(self, client: socket.socket) -> None:
        with (
            client,
            contextlib.suppress(ConnectionError),
            socket.create_connection(("127.0.0.1", self._target)) as broker,
        ):
            answers = threading.Thread(target=_forward, args=(broker, client, lambda _: None), daemon=True)
            answers.start()
            _forward(client, broker, self._note)
            answers.join()

    def _note(self, request: bytes) -> None:
        if request.startswith(_PRODUCE) and (batch := last_batch(request)):
            self._seen.add(batch)


def _forward(source: socket.socket, sink: socket.socket, note: Callable[[bytes], None]) -> None:
    """Copies frames until one side fails or closes, and passes that on to the other side."""
    with contextlib.suppress(OSError), source.makefile("rb") as frames:
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while size := frames.read(4):
            frame = frames.read(int.from_bytes(size, "big"))
            note(frame)
            sink.sendall(size + frame)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)
