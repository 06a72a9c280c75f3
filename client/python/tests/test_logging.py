"""The client's log."""

from __future__ import annotations

import logging
import time

import pytest

import quorate
from cluster import NOWHERE


def test_a_call_that_takes_long_is_a_warning(silent: str, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG, logger="quorate")
    with quorate.sync.connect(silent, NOWHERE, timeout=4) as client, pytest.raises(quorate.Error):
        client.append("orders", "x")
    time.sleep(0.1)
    found = {(record.name, record.levelname) for record in caplog.records if "orders" in record.message}
    assert found == {("quorate", "DEBUG"), ("quorate", "WARNING")}
    assert '"orders" has been waiting for' in caplog.text
