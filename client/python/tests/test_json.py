"""Dictionaries as records, and JSON as values."""

from __future__ import annotations

from types import MappingProxyType
from typing import Any

import pytest

import quorate
from quorate.sync import Client


@pytest.mark.parametrize(
    ("value", "stored"),
    [
        ({"id": 1, "tags": ["é", None]}, '{"id":1,"tags":["é",null]}'),
        ([], "[]"),
        ((1, 2.5), "[1,2.5]"),
        (0, "0"),
        (False, "false"),
        ('{"id": 1}', '{"id": 1}'),
    ],
)
def test_a_value_is_stored_as_compact_json_unless_it_is_text(value: Any, stored: str) -> None:
    assert quorate.Record(value).value == stored.encode()


def test_a_mapping_is_a_record(client: Client, log: str) -> None:
    client.append(log, {"key": "k", "value": {"id": 1}, "headers": {"a": "b"}})
    client.append(log, MappingProxyType({"value": "text", "key": None}))
    client.append(log, ["plain", {"key": "k", "deleted": True}])
    assert [(record.key, record.value, record.headers, record.deleted) for record in client.read(log)] == [
        (b"k", b'{"id":1}', [("a", b"b")], False),
        (None, b"text", [], False),
        (None, b"plain", [], False),
        (b"k", b"", [], True),
    ]
