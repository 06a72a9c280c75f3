"""Workers in production: lost claims, deleted cursors, outages, claim sizes and dead letters."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

import quorate
from cluster import Cluster, MortalCluster, until
from quorate.sync import Client

both_modes = pytest.mark.parametrize("shared", [False, True], ids=["ordered", "shared"])


@both_modes
@pytest.mark.parametrize("deleted", [False, True], ids=["moved", "deleted"])
def test_a_loop_stops_when_its_claim_is_lost(client: Client, log: str, shared: bool, deleted: bool) -> None:
    client.append(log, ["0", "1", "2"])
    with client.consume(log, "c", shared=shared, max_records=3, lease=1) as deliveries:
        delivery = next(deliveries)
        records = iter(delivery)
        assert (next(records).offset, delivery.lost) == (0, False)
        if deleted:
            client.delete_cursor(log, "c")
        else:
            client.move_cursor(log, "c", "end", shared=shared)
        until(lambda: delivery.lost)
        assert (list(records), len(delivery.batch)) == ([], 3)
        reason = quorate.CursorNotFound if deleted else quorate.ClaimLost
        with pytest.raises(reason):
            next(deliveries)
        with pytest.raises(reason):
            delivery.append({log: list(delivery)})


def test_records_stay_readable_after_their_consumer_is_closed(client: Client, log: str) -> None:
    client.append(log, "0")
    with client.consume(log, "c") as deliveries:
        delivery = next(deliveries)
    assert [record.value for record in delivery] == [b"0"]


def test_a_worker_does_not_recreate_its_cursor(client: Client, log: str) -> None:
    with client.consume(log, "c", shared=True) as deliveries:
        client.delete_cursor(log, "c")
        client.append(log, "0")
        with pytest.raises(quorate.CursorNotFound):
            next(deliveries)
    assert client.cursors(log) == []


def test_a_worker_waits_out_an_outage_but_closing_does_not(mortal: MortalCluster) -> None:
    outages: list[quorate.Error | None] = []
    with ThreadPoolExecutor() as threads, mortal.connect() as client:
        for log in "{a}in", "{a}out":
            client.create_log(log)
        client.append("{a}in", ["0", "1"])
        worker = client.with_timeout(2).consume("{a}in", "c", shared=True, max_records=1, on_outage=outages.append)
        delivery = next(worker)
        mortal.end(1, 2, 3)
        appending = threads.submit(delivery.append, {"{a}out": "0"})
        try:
            until(lambda: bool(outages))
            assert not appending.done(), "it outlasts the client's timeout"
        finally:
            mortal.start(1, 2, 3)
        assert appending.result()["{a}out"].first_offset == 0
        delivery = next(worker)
        assert isinstance(outages[0], quorate.Error)
        assert (outages[0].retryable, outages[-1]) == (True, None)

        mortal.end(1, 2, 3)
        appending = threads.submit(delivery.append, {"{a}out": "1"})
        until(lambda: outages[-1] is not None)
        with pytest.raises((quorate.Unavailable, quorate.DeadlineExceeded)):
            worker.close()
        error = appending.exception()
        assert isinstance(error, quorate.Closed)
        assert error.effect == "UNKNOWN"


def test_three_workers_each_get_one_of_twelve_jobs(client: Client, log: str) -> None:
    client.append(log, [str(n) for n in range(12)])
    workers = [client.consume(log, "c", shared=True) for _ in range(3)]
    assert [next(worker).batch.values() for worker in workers] == [[b"0"], [b"1"], [b"2"]]


def test_claims_grow_while_records_are_quick_unless_their_size_is_given(client: Client, log: str) -> None:
    client.append(log, [str(n) for n in range(300)])

    def sizes(cursor: str, max_records: int | None) -> list[int]:
        found: list[int] = []
        with client.consume(log, cursor, shared=True, max_records=max_records) as deliveries:
            while sum(found) < 300:
                delivery = next(deliveries)
                found.append(len(delivery.batch))
                delivery.done()
        return found

    adapted = sizes("adapts", None)
    assert adapted[0] == 1
    assert max(adapted) > 8
    assert sizes("fixed", 100) == [100, 100, 100]


@pytest.mark.parametrize(
    ("target", "error"),
    [(lambda log: log + "-missing", quorate.LogNotFound), (lambda log: log, quorate.Invalid)],
    ids=["missing", "the source"],
)
def test_an_unusable_dead_letter_log_is_refused_at_the_start(
    client: Client, pair: tuple[str, str], target: Callable[[str], str], error: type[quorate.Error]
) -> None:
    with (
        pytest.raises(error, match="the dead-letter log"),
        client.consume(pair[0], "c", dead_letter=(1, target(pair[0]))),
    ):
        pass
    assert client.cursors(pair[0]) == []


@both_modes
def test_a_failed_record_is_moved_reported_and_counted(client: Client, pair: tuple[str, str], shared: bool) -> None:
    source, target = pair
    client.append(source, ["before", quorate.Record("bad", key="k", headers={"trace": "7"}), "after"])
    done: list[bytes] = []
    failures: list[tuple[int, quorate.DeadLetter | None]] = []
    moved: list[quorate.DeadLetter] = []
    with client.consume(source, "c", shared=shared, dead_letter=(2, target), on_dead_letter=moved.append) as deliveries:
        while len(done) + len(moved) < 3:
            delivery = next(deliveries)
            for record in delivery:
                if record.value == b"bad":
                    failures.append((delivery.attempts(record), delivery.fail(record, ValueError("no \udcff"))))
                else:
                    done.append(record.value)
                    delivery.done(record)
    letter = quorate.DeadLetter(1, target, 2, "ValueError: no \\udcff")
    assert (done, failures) == ([b"before", b"after"], [(1, None), (2, letter)])
    assert (moved, deliveries.dead_letters) == ([letter], 1)
    cursor = client.cursor(source, "c")
    assert (cursor.offset, cursor.dead_letters, cursor.dead_letter_log) == (3, 1, target)
    (record,) = client.read(target)
    assert (record.key, record.value) == (b"k", b"bad")
    assert {name: value.decode() for name, value in record.headers} == {
        "trace": "7",
        "dead-letter-log": source,
        "dead-letter-offset": "1",
        "dead-letter-cursor": "c",
        "dead-letter-attempts": "2",
        "dead-letter-error": letter.error,
    }


def test_a_record_that_is_done_cannot_fail(client: Client, pair: tuple[str, str]) -> None:
    client.append(pair[0], "0")
    with client.consume(pair[0], "c", dead_letter=(1, pair[1])) as deliveries:
        delivery = next(deliveries)
        delivery.done()
        with pytest.raises(quorate.Invalid, match="acknowledged or given back before"):
            delivery.fail(delivery.batch.records()[0], "too late")
    assert client.read(pair[1]).collect() == []


@both_modes
def test_untried_records_do_not_count_as_delivered(client: Client, log: str, shared: bool) -> None:
    client.append(log, "0")
    counts = []
    for untried in True, False, False:
        with client.consume(log, "c", shared=shared) as deliveries:
            delivery = next(deliveries)
            counts.append(delivery.deliveries)
            if untried:
                delivery.untried()
    assert counts == [1, 1, 2]


def test_missed_records_are_reported_in_the_event_loop_without_a_delivery(cluster: Cluster, log: str) -> None:
    async def run() -> tuple[quorate.Missed, threading.Thread]:
        reports: asyncio.Queue[tuple[quorate.Missed, threading.Thread]] = asyncio.Queue()

        async def on_missed(missed: quorate.Missed) -> None:
            await reports.put((missed, threading.current_thread()))

        async with (
            quorate.connect(cluster.endpoints) as client,
            client.consume(log, "c", shared=True, on_missed=on_missed) as deliveries,
        ):
            await client.append(log, ["0", "1"])
            await client.trim_log(log, 2)
            waiting = asyncio.ensure_future(anext(deliveries))
            report = await reports.get()
            await client.append(log, "2")
            assert (await waiting).batch.values() == [b"2"]
            return report

    assert asyncio.run(asyncio.wait_for(run(), 60)) == (quorate.Missed(range(2), 2), threading.current_thread())


def test_a_full_queue_accepts_work_again_when_it_is_acknowledged(client: Client, log: str) -> None:
    retention = quorate.Retention(max_records=2, refuse_when_full=True, trim_acknowledged=True)
    assert client.create_log(log + "-new", retention=retention).log.retention == retention
    assert client.set_retention(log, retention).log.retention == retention
    client.append(log, ["0", "1"])
    with pytest.raises(quorate.Error) as refused:
        client.append(log, "2")
    assert refused.value.kind == "LOG_FULL"
    with client.consume(log, "c") as deliveries:
        next(deliveries).done()
    until(lambda: client.describe_log(log).log.start_offset == 2)
    assert client.append(log, "2").first_offset == 2
