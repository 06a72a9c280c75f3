"""Consuming: a worker that stops, is late or fails loses no record, and results are appended once."""

from __future__ import annotations

import asyncio
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress

import pytest

import quorate
from cluster import Cluster
from quorate.sync import Client, Consumer

# Copies records, and says so before it does: `python -c WORKER log output name endpoint`.
WORKER = """
import sys, quorate
log, output, name, endpoint = sys.argv[1:]
with quorate.sync.connect(endpoint) as client:
    with client.consume(log, "copy", worker=name, lease=1) as deliveries:
        for delivery in deliveries:
            print(delivery.batch.first_offset, flush=True)
            if name == "late":
                sys.stdin.readline()
            try:
                delivery.append({output: delivery.batch.values()})
            except quorate.ClaimLost as error:
                print(error.effect, error, flush=True)
                break
"""


def start(cluster: Cluster, pair: tuple[str, str], name: str) -> subprocess.Popen[str]:
    command = [sys.executable, "-c", WORKER, *pair, name, cluster.endpoints[0]]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def line(worker: subprocess.Popen[str]) -> str:
    """What a worker says next."""
    assert worker.stdout is not None
    return worker.stdout.readline()


def end(worker: subprocess.Popen[str]) -> None:
    worker.kill()
    worker.communicate()


def values(client: Client, log: str) -> list[int]:
    return [int(record.value) for record in client.read(log)]


def wait_for(client: Client, log: str, records: int) -> None:
    """Waits until a log has so many records."""
    for record in client.tail(log, from_offset=0):
        if record.offset == records - 1:
            return


def test_workers_that_are_killed_lose_nothing_and_repeat_nothing(
    cluster: Cluster, client: Client, pair: tuple[str, str]
) -> None:
    for n in range(120):
        client.append(pair[0], str(n), expected_offset=n)
    for goal in 20, 40, 60:
        worker = start(cluster, pair, "killed")
        wait_for(client, pair[1], goal)
        end(worker)
    worker = start(cluster, pair, "last")
    wait_for(client, pair[1], 120)
    end(worker)
    assert values(client, pair[1]) == list(range(120))


def test_a_worker_that_has_lost_its_claim_appends_nothing(
    cluster: Cluster, client: Client, pair: tuple[str, str]
) -> None:
    client.append(pair[0], ["0", "1", "2"])
    late = start(cluster, pair, "late")
    assert line(late) == "0\n"
    # It stands still for longer than its lease, and another one takes over.
    late.send_signal(signal.SIGSTOP)
    with client.consume(pair[0], "copy", worker="next") as deliveries:
        delivery = next(deliveries)
        assert (delivery.batch.values(), delivery.deliveries) == ([b"0", b"1", b"2"], 2)
        late.send_signal(signal.SIGCONT)
        said, _ = late.communicate("go on\n")
        assert said.startswith("NONE ")
        assert "next" in said
        assert values(client, pair[1]) == []
        delivery.append({pair[1]: list(delivery)})
    assert late.returncode == 0
    assert values(client, pair[1]) == [0, 1, 2]


def test_the_end_of_the_block_acknowledges_and_gives_back_the_rest(client: Client, log: str) -> None:
    for n in range(3):
        client.append(log, [f"{n}a", f"{n}b"], expected_offset=2 * n)

    def work(consumer: Consumer) -> None:
        first, second = next(consumer), next(consumer)
        first.done()
        second.done(next(iter(second)))
        raise InterruptedError

    with pytest.raises(InterruptedError), client.consume(log, "c") as consumer:
        work(consumer)
    cursor = client.cursor(log, "c")
    assert (cursor.offset, cursor.behind_records, cursor.claims) == (3, 3, [])
    # At once, and not after the lease of 30 s.
    began = time.monotonic()
    with client.consume(log, "c") as deliveries:
        assert [next(deliveries).batch.values(), next(deliveries).batch.values()] == [[b"1b"], [b"2a", b"2b"]]
    assert time.monotonic() - began < 10


def test_what_an_ordered_cursor_gets_back_comes_again_with_all_after_it(client: Client, log: str) -> None:
    for n in range(3):
        client.append(log, [f"{n}a", f"{n}b"], expected_offset=2 * n)
    with client.consume(log, "c") as deliveries:
        first, second = next(deliveries), next(deliveries)
        # Giving a record back releases the claim, so a later acknowledgement may come too late.
        first.done(first.batch.records()[0])
        first.give_back(first.batch.records()[1], delay=0.2)
        # Has no effect, because the order would be lost.
        second.done()
        with pytest.raises(quorate.Invalid, match="given back before"):
            second.append({log: "x"})
        # Nothing of it is left.
        first.done()
        again = next(deliveries)
        assert (again.batch.values(), again.deliveries) == ([b"0b"], 2)
        assert [next(deliveries).batch.values(), next(deliveries).batch.values()] == [[b"1a", b"1b"], [b"2a", b"2b"]]


def shared(client: Client, pair: tuple[str, str]) -> Consumer:
    return client.consume(pair[0], "queue", shared=True, max_records=7, lease=5, dead_letter=(2, pair[1]))


def test_workers_share_records_and_what_keeps_failing_is_put_aside(client: Client, pair: tuple[str, str]) -> None:
    for n in range(60):
        client.append(pair[0], str(n), expected_offset=n)
    done: list[bytes] = []

    def work(consumer: Consumer) -> None:
        with consumer:
            for delivery in consumer:
                for record in delivery:
                    if record.value == b"13":
                        delivery.give_back(record, delay=0.1)
                    else:
                        done.append(record.value)
                        delivery.done(record)
                # Has no effect: nothing is left.
                delivery.give_back()

    consumers = [shared(client, pair) for _ in range(3)]
    threads = [threading.Thread(target=work, args=[consumer]) for consumer in consumers]
    for thread in threads:
        thread.start()
    wait_for(client, pair[1], 1)
    while client.cursor(pair[0], "queue").behind_records > 0:
        time.sleep(0.05)
    for consumer in consumers:
        # Ends the loop of another thread.
        consumer.close()
    for thread in threads:
        thread.join()
    assert Counter(done) == Counter(str(n).encode() for n in range(60) if n != 13)
    assert values(client, pair[1]) == [13]


def test_threads_can_share_a_consumer(client: Client, log: str) -> None:
    for n in range(50):
        client.append(log, [f"{n}a", f"{n}b"], expected_offset=2 * n)
    done: list[int] = []

    def work() -> None:
        for delivery in deliveries:
            for record in delivery:
                time.sleep(0.001)
                # Others are waiting for records meanwhile.
                delivery.done(record)
                done.append(record.offset)

    with client.consume(log, "c", shared=True, max_records=10) as deliveries:
        threads = [threading.Thread(target=work) for _ in range(4)]
        for thread in threads:
            thread.start()
        while client.cursor(log, "c").behind_records > 0:
            time.sleep(0.05)
    for thread in threads:
        thread.join()
    assert sorted(done) == list(range(100))


def test_a_cancelled_wait_loses_nothing(cluster: Cluster, log: str) -> None:
    async def write(client: quorate.Client) -> None:
        for n in range(200):
            await client.append(log, str(n))

    async def run() -> list[int]:
        seen: list[int] = []
        async with quorate.connect(*cluster.endpoints) as client, client.consume(log, "c") as deliveries:
            writer = asyncio.create_task(write(client))
            while len(seen) < 200:
                try:
                    delivery = await asyncio.wait_for(anext(deliveries), 0.001)
                except asyncio.TimeoutError:
                    continue
                seen += [record.offset for record in delivery]
                delivery.done()
            await writer
            await deliveries.close()
            assert (await client.cursor(log, "c")).offset == 200
        return seen

    assert asyncio.run(asyncio.wait_for(run(), 60)) == list(range(200))


def test_results_are_appended_once_even_if_the_call_is_repeated(client: Client, pair: tuple[str, str]) -> None:
    client.append(pair[0], ["0", "1"])
    with client.consume(pair[0], "copy") as deliveries:
        delivery = next(deliveries)
        with pytest.raises(quorate.LogNotFound):
            delivery.append({pair[1] + "-x": "0"})
        delivery.append({pair[1]: "0"})
        with pytest.raises(quorate.Error) as repeated:
            delivery.append({pair[1]: "0"})
        assert (repeated.value.kind, repeated.value.effect) == ("ALREADY_ACKNOWLEDGED", "APPLIED")
        client.append(pair[0], ["2", "3"])
        delivery = next(deliveries)
        delivery.done(next(iter(delivery)))
        with pytest.raises(quorate.Invalid, match="acknowledged or given back before"):
            delivery.append({pair[1]: "2"})
    assert values(client, pair[1]) == [0]
    with pytest.raises(quorate.Closed):
        delivery.done()


def test_a_client_that_is_closed_gives_back_what_its_consumers_have(cluster: Cluster, log: str) -> None:
    def delivered() -> Iterator[bytes]:
        with cluster.connect() as client:
            yield from next(client.consume(log, "c")).batch.values()

    with cluster.connect() as client:
        client.append(log, "x")
        consumer = client.consume(log, "c")
        next(consumer)
    assert list(consumer) == []
    assert list(delivered()) == [b"x"]


def test_cursors(client: Client, log: str) -> None:
    client.append(log, ["0", "1"])
    client.append(log, ["2", "3"], expected_offset=2)
    with pytest.raises(quorate.CursorNotFound):
        client.cursor(log, "a")
    held = client.hold(log, "b", max_age=60, shared=True)
    assert (held.shared, held.hold) == (True, quorate.CursorHold(None, 60.0))
    assert client.hold(log, "b", max_bytes=7, shared=True).hold == quorate.CursorHold(7, 60.0)
    assert client.hold(log, "b", unset=["max_bytes"], shared=True).hold == quorate.CursorHold(None, 60.0)
    assert client.move_cursor(log, "a", 1).offset == 1
    with pytest.raises(quorate.Invalid, match="shared"):
        client.move_cursor(log, "b", "end")
    client.trim_log(log, 2)
    with client.consume(log, "a", worker="w") as deliveries:
        delivery = next(deliveries)
        assert delivery.missed == quorate.Missed(range(1, 2), 1)
        a, b = client.cursors(log)
        assert (a.name, a.claims[0].worker, a.missed_records, b.name) == ("a", "w", 1, "b")
        assert 0 < a.claims[0].lease_left <= 30
    assert client.delete_cursor(log, "a")
    assert not client.delete_cursor(log, "a")


def test_an_exception_counts_against_a_record_and_a_restart_does_not(client: Client, pair: tuple[str, str]) -> None:
    client.append(pair[0], ["bad", "good"])
    for _ in range(3):
        with shared(client, pair):
            pass
    for expected in [b"bad", b"good"], [b"bad"]:
        with suppress(ValueError), shared(client, pair) as deliveries:
            assert next(deliveries).batch.values() == expected
            raise ValueError
    with shared(client, pair) as deliveries:
        assert next(deliveries).batch.values() == [b"good"]
    assert [record.value for record in client.read(pair[1])] == [b"bad"]
