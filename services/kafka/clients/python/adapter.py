"""What the Python adapters share: the loop over the runner's requests, and the form of records."""

from __future__ import annotations

import json
import sys
import traceback
from collections.abc import Callable, Iterable
from typing import Any

Json = dict[str, Any]


def serve(perform: Callable[[Json], object], code_of: Callable[[Exception], int | None]) -> None:
    for line in sys.stdin:
        try:
            answer = {"result": perform(json.loads(line))}
        except Exception as error:
            traceback.print_exc()
            answer = {"error": repr(error), "code": code_of(error)}
        print(json.dumps(answer), flush=True)


def _encode(text: str | None) -> bytes | None:
    return None if text is None else text.encode()


def _decode(data: bytes | None) -> str | None:
    return None if data is None else data.decode()


def outgoing(record: Json) -> Json:
    """The arguments that all three libraries name alike."""
    headers = [(name, value.encode()) for name, value in record["headers"]]
    return {"key": _encode(record["key"]), "value": _encode(record["value"]), "headers": headers}


def incoming(
    position: tuple[int, int], timestamp: int, key: bytes | None, value: bytes | None, headers: Iterable[Any]
) -> Json:
    return {
        "partition": position[0],
        "offset": position[1],
        "timestamp": timestamp,
        "key": _decode(key),
        "value": _decode(value),
        "headers": [[name, _decode(data)] for name, data in headers],
    }
