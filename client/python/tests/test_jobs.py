"""Jobs that fail, wait or take long, and the counts of a queue."""

from __future__ import annotations

from collections.abc import Callable

import pytest

import quorate
from cluster import until
from quorate.sync import Client

both_modes = pytest.mark.parametrize("shared", [False, True], ids=["ordered", "shared"])


def test_retry_backs_off_and_fail_does_not(client: Client, log: str) -> None:
    client.append(log, ["retried", "failed", "running", "ready"])
    hour = quorate.RetryDelay(3600, 3600)
    with client.consume(log, "c", shared=True, max_records=3, retry_delay=hour) as deliveries:
        delivery = next(deliveries)
        retried, failed, _ = delivery
        assert delivery.retry(retried, "later") is None
        assert delivery.fail(failed, "again") is None
        counts = quorate.CursorJobs(ready=2, running=1, delayed=1, full=False)
        until(lambda: client.cursor(log, "c").jobs == counts)


@both_modes
def test_postponing_uses_no_attempt_and_rejecting_needs_no_more(
    client: Client, pair: tuple[str, str], shared: bool
) -> None:
    client.append(pair[0], "0")
    with client.consume(pair[0], "c", shared=shared, dead_letter=(2, pair[1])) as deliveries:
        for _ in range(3):
            next(deliveries).postpone(delay=0.01)
        delivery = next(deliveries)
        (record,) = delivery
        assert delivery.reject(record, KeyError("to")) == quorate.DeadLetter(0, pair[1], 1, "KeyError: 'to'")


def test_a_refused_call_leaves_the_job_with_its_worker(client: Client, log: str) -> None:
    client.append(log, "0")
    with client.consume(log, "c") as deliveries:
        delivery = next(deliveries)
        (record,) = delivery
        calls: list[Callable[[], object]] = [
            lambda: delivery.postpone(record, delay=90_000),
            lambda: delivery.give_back(record, delay=90_000),
            lambda: delivery.fail(record, "no", delay=90_000),
            lambda: delivery.reject(record, "there is no dead-letter log"),
        ]
        for call in calls:
            with pytest.raises(quorate.Invalid):
                call()
        delivery.done(record)
    assert client.cursor(log, "c").offset == 1


@both_modes
def test_a_job_comes_again_after_its_time_limit(client: Client, log: str, shared: bool) -> None:
    client.append(log, "0")
    at_once = quorate.RetryDelay(0, 0)
    with client.consume(log, "c", shared=shared, job_timeout=1, retry_delay=at_once) as deliveries:
        hung = next(deliveries)
        if not shared:
            with pytest.raises(quorate.ClaimLost, match="time limit"):
                next(deliveries)
        again = next(deliveries)
        # The first attempt ends late, which must not disturb the second.
        hung.give_back()
        again.done()
        assert again.deliveries == 2
    assert client.cursor(log, "c").offset == 1


def test_a_slow_loop_leaves_the_rest_to_others_and_its_results_stay_exact(
    client: Client, pair: tuple[str, str]
) -> None:
    source, target = pair
    client.append(source, ["0", "1", "2"])
    with (
        client.consume(source, "whole", shared=True, max_records=3) as whole,
        client.consume(source, "c", shared=True, max_records=3) as slow,
    ):
        kept = next(whole)
        values = kept.batch.values()
        kept_records = iter(kept)
        next(kept_records)

        delivery = next(slow)
        assert len(delivery.batch) == 3
        records = iter(delivery)
        next(records)
        until(lambda: client.cursor(source, "c").jobs == quorate.CursorJobs(2, 1, 0, False))
        assert (delivery.batch.values(), list(records), len(delivery.batch)) == ([b"0"], [], 1)
        delivery.append({target: list(delivery)})
        with client.consume(source, "c", shared=True, max_records=3) as idle:
            rest = next(idle)
            assert rest.deliveries == 1
            rest.append({target: list(rest)})

        # This claim is older, but the program took all its values before the loop.
        assert [record.value for record in kept_records] == values[1:]
    assert [record.value for record in client.read(target)] == values


def test_a_full_cursor_is_reported(client: Client, log: str) -> None:
    class Full(Exception):
        pass

    def on_full() -> None:
        raise Full

    def keep_every_other_job() -> None:
        for delivery in client.consume(log, "c", shared=True, max_records=1000, on_full=on_full):
            assert delivery.batch.next_offset < 6000, "the cursor takes any number of gaps"
            for record in delivery.batch.records()[::2]:
                delivery.done(record)

    client.append(log, ["job"] * 6000)
    with pytest.raises(Full):
        keep_every_other_job()
