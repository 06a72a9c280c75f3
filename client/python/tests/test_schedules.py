"""Scheduled records. The conformance scenarios have more."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone

import pytest

import quorate
from cluster import Cluster


def test_a_record_arrives_with_its_key_and_headers(client: quorate.sync.Client, log: str) -> None:
    client.schedule(log).append({"key": "k", "value": {"id": 1}, "headers": {"trace": "a1"}}, after=0)
    record = next(client.tail(log, from_offset=0))
    assert (record.key, record.value, record.headers) == (b"k", b'{"id":1}', [("trace", b"a1")])


def test_a_moment_is_never_rounded_to_an_earlier_time(client: quorate.sync.Client, log: str) -> None:
    schedule = client.schedule(log)
    record = quorate.Record("v", key="k")
    one_hour_east = timezone(timedelta(hours=1))
    drawn = schedule.append(record, at=datetime(2100, 1, 1, 1, microsecond=1, tzinfo=one_hour_east))
    assert list(schedule.list()) == [quorate.Scheduled(drawn, 4_102_444_800_001, 0, record)]
    assert schedule.cancel(drawn)


def test_a_closed_client_refuses_to_schedule(cluster: Cluster, log: str) -> None:
    with cluster.connect() as client:
        schedule = client.schedule(log)
    with pytest.raises(quorate.Closed):
        schedule.append("v", after=1)


def test_a_record_needs_exactly_one_time_that_is_unambiguous(client: quorate.sync.Client, log: str) -> None:
    schedule = client.schedule(log)
    with pytest.raises(quorate.Invalid, match="exactly one"):
        schedule.append("v")
    with pytest.raises(quorate.Invalid, match="exactly one"):
        schedule.append("v", after=1, at=datetime.now(timezone.utc))
    with pytest.raises(quorate.Invalid, match="no time zone"):
        schedule.append("v", at=datetime(2100, 1, 1))
    with pytest.raises(quorate.Invalid, match="no time span"):
        schedule.append("v", after=-1)
    assert list(schedule.list()) == []
