"""Producing by key, and working in order by key."""

from __future__ import annotations

import pytest

import quorate
from cluster import until


@pytest.fixture
def topic(client: quorate.sync.Client, log: str) -> str:
    """A new topic. The key "21" has the first of its two partitions, and "abc" the second."""
    name = f"{log}.topic"
    assert client.create_topic(name, partitions=2)
    assert not client.create_topic(name, partitions=2, if_absent=True)
    return name


def test_a_record_that_is_given_back_affects_only_its_partition(client: quorate.sync.Client, topic: str) -> None:
    with client.topic_producer(topic) as producer:
        sent = producer.send_all([quorate.Record(value, key=key) for value in "ab" for key in ("21", "abc")])
    assert [(one.partition, one.result().next_offset) for one in sent] == [(0, 2), (1, 2)]
    with client.consume_topic(topic, "c", max_records=10) as deliveries:
        failing, other = next(deliveries), next(deliveries)
        for record in failing:
            assert record.value == b"a"
            failing.give_back(record)
        assert [record.value for record in other] == [b"a", b"b"]
        other.done()
        again = next(deliveries)
        assert (again.partition, again.deliveries, again.batch.values()) == (failing.partition, 2, [b"a", b"b"])
    assert [client.single_logs().cursor(delivery.log, "c").offset for delivery in (failing, other)] == [0, 2]


def test_two_workers_share_the_partitions(client: quorate.sync.Client, topic: str) -> None:
    with client.consume_topic(topic, "c") as first:
        with client.consume_topic(topic, "c") as second:
            until(lambda: sorted([first.partitions, second.partitions]) == [[0], [1]])
        with client.topic_producer(topic) as producer:
            assert [producer.send("x", key=key).partition for key in ("21", "abc")] == [0, 1]
        assert {next(first).partition, next(first).partition} == {0, 1}
