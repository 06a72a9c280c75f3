"""Sets a default for new topics. Only Kafka's protocol can do that, and the harness works without a Kafka client."""

from __future__ import annotations

import socket
import struct

_INCREMENTAL_ALTER_CONFIGS = 44
_BROKER = 4
_SET = 0
# An answer has its size, the request's number, a throttle time and the number of results before the first error code.
_ERROR_CODE_AT = 16


def set_default(gateway: str, name: str, value: str) -> None:
    """Sends version 0 of IncrementalAlterConfigs for the broker without a name, which stands for all."""
    header = struct.pack(">hhi", _INCREMENTAL_ALTER_CONFIGS, 0, 1) + _text("harness")
    setting = _text(name) + struct.pack(">b", _SET) + _text(value)
    resource = struct.pack(">b", _BROKER) + _text("") + _list_of_one(setting)
    request = header + _list_of_one(resource) + struct.pack(">?", False)
    host, _, port = gateway.rpartition(":")
    with socket.create_connection((host, int(port)), timeout=60) as connection, connection.makefile("rb") as answers:
        connection.sendall(struct.pack(">i", len(request)) + request)
        (code,) = struct.unpack_from(">h", answers.read(_ERROR_CODE_AT + 2), _ERROR_CODE_AT)
    assert code == 0, f"setting {name} has failed with Kafka's error {code}"


def _text(text: str) -> bytes:
    return struct.pack(">h", len(text.encode())) + text.encode()


def _list_of_one(element: bytes) -> bytes:
    return struct.pack(">i", 1) + element
