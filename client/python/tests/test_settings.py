"""Settings from the environment. Needs no nodes."""

from __future__ import annotations

import pytest

from quorate._settings import environment


@pytest.mark.parametrize(
    ("variables", "key_file"),
    [
        ({"QUORATE_KEY": "me.key"}, "me.key"),
        ({"QUORATE_KEY": "customer-7", "QUORATE_RECORD_KEY": "customer-7"}, None),
        ({"QUORATE_KEY": "customer-7", "QUORATE_RECORD_KEY": "customer-7", "QUORATE_KEY_FILE": "me.key"}, "me.key"),
        ({"QUORATE_KEY": "other.key", "QUORATE_RECORD_KEY": "customer-7", "QUORATE_KEY_FILE": "me.key"}, "other.key"),
    ],
)
def test_the_key_of_a_record_is_not_taken_for_the_key_file(
    monkeypatch: pytest.MonkeyPatch, variables: dict[str, str], key_file: str | None
) -> None:
    for name in "QUORATE_KEY", "QUORATE_RECORD_KEY", "QUORATE_KEY_FILE":
        monkeypatch.delenv(name, raising=False)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    assert environment().key_file == key_file
