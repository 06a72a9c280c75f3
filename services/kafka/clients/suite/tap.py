"""A relay between clients and a broker.

It notes what clients really send, because some silently fall back to uncompressed batches or to the classic group
protocol. It can also interrupt the commit of a transaction, and close all connections.
"""

from __future__ import annotations

import contextlib
import queue
import socket
import struct
import threading
from collections.abc import Callable
from dataclasses import dataclass, field

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")

PRODUCE = 0
OFFSET_COMMIT = 8
OFFSET_FETCH = 9
JOIN_GROUP = 11
END_TXN = 26
CONSUMER_GROUP_HEARTBEAT = 68

# A request's key and version.
_HEADER = struct.Struct(">hh")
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


def is_commit(request: bytes) -> bool:
    key, version = _HEADER.unpack_from(request)
    # The last field of EndTxn says whether to commit. From version 3, an empty list of tagged fields follows it.
    return key == END_TXN and request[-2 if version >= 3 else -1] == 1


@dataclass
class Traffic:
    """What the taps of one server share."""

    batches: set[str] = field(default_factory=set)
    """The kinds of batches that were produced."""
    requests: set[int] = field(default_factory=set)
    """The keys of the requests that were sent."""
    versions: set[tuple[int, int]] = field(default_factory=set)
    """The same keys, each with the versions in which it was sent."""
    interruptions: queue.SimpleQueue[Callable[[int], None]] = field(default_factory=queue.SimpleQueue)
    """Each is called once, with a broker's port, as soon as a commit was sent there. The client gets no answer."""
    clients: set[socket.socket] = field(default_factory=set)
    """The open connections."""

    def disconnect(self) -> None:
        """Closes all connections, as a broker does with idle ones."""
        for client in self.clients.copy():
            with contextlib.suppress(OSError):  # closed meanwhile
                client.shutdown(socket.SHUT_RDWR)


class Tap:
    """Forwards from `port` to `target`."""

    def __init__(self, port: int, target: int, traffic: Traffic) -> None:
        self._listener = socket.create_server(("127.0.0.1", port))
        self._target = target
        self._traffic = traffic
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
            interrupted = threading.Event()

            def send_answer(answer: bytes) -> None:
                if not interrupted.is_set():
                    _send(client, answer)

            def send_request(request: bytes) -> None:
                self._note(request)
                interruption = self._take_interruption() if is_commit(request) else None
                if interruption is None:
                    _send(broker, request)
                    return
                interrupted.set()
                try:
                    _send(broker, request)
                finally:
                    interruption(self._target)
                raise ConnectionAbortedError

            answers = threading.Thread(target=_forward, args=(broker, client, send_answer), daemon=True)
            answers.start()
            self._traffic.clients.add(client)
            _forward(client, broker, send_request)
            self._traffic.clients.remove(client)
            answers.join()

    def _note(self, request: bytes) -> None:
        key, version = _HEADER.unpack_from(request)
        self._traffic.requests.add(key)
        self._traffic.versions.add((key, version))
        if key == PRODUCE and (batch := last_batch(request)):
            self._traffic.batches.add(batch)

    def _take_interruption(self) -> Callable[[int], None] | None:
        try:
            return self._traffic.interruptions.get_nowait()
        except queue.Empty:
            return None


def _send(sink: socket.socket, frame: bytes) -> None:
    sink.sendall(len(frame).to_bytes(4, "big") + frame)


def _forward(source: socket.socket, sink: socket.socket, send: Callable[[bytes], None]) -> None:
    """Passes frames to `send` until one side fails or closes, and then closes the other side."""
    with contextlib.suppress(OSError), source.makefile("rb") as frames:
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while size := frames.read(4):
            length = int.from_bytes(size, "big")
            frame = frames.read(length)
            if len(frame) < length:
                break
            send(frame)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)
