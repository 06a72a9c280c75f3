"""Plays scenarios with the Python SDK: reads commands from stdin, a line of JSON each, and answers in the same way."""

from __future__ import annotations

import asyncio
import json
import logging
import sys
import uuid
import warnings
from collections.abc import Awaitable
from contextlib import AsyncExitStack, suppress
from typing import Any

from lock import with_lock
from schedules import call_schedule
from tables import call_table, copy
from topics import call_topic
from workers import work

import quorate

Json = dict[str, Any]

# The locks that the runner holds until it exits.
_KEPT = AsyncExitStack()


def failure(error: quorate.Error) -> Json:
    """An error, as all runners describe it."""
    described = {"kind": error.kind, "effect": error.effect, "retryable": error.retryable, "message": str(error)}
    return {"error": described}


async def result(appended: Awaitable[quorate.Appended]) -> Json:
    """The outcome of an append."""
    try:
        return {"offset": (await appended).first_offset}
    except quorate.Error as error:
        return failure(error)


async def run(client: quorate.Client, command: Json) -> Json:  # noqa: PLR0911, PLR0912 - a table of commands
    """Carries out a command. The README lists them."""
    log = command["log"]
    if "timeout_ms" in command:
        client = client.with_timeout(command["timeout_ms"] / 1000)
    match command["do"]:
        case "create":
            await client.create_log(log, if_absent=True)
            return {}
        case "append":
            conditions = {key: command[key] for key in ("expected_offset", "writer_epoch") if key in command}
            records = [quorate.Record(value, key=command.get("key")) for value in command["records"]]
            return await result(client.append(log, records, **conditions))
        case "append_each":
            appends = [result(client.append(log, record)) for record in command["records"]]
            return {"results": await asyncio.gather(*appends)}
        case "produce":
            return await produce(client, command)
        case "read":
            since = command.get("since_ms")
            first = command.get("from", 0) if since is None else None
            read = client.read(log, from_offset=first, from_timestamp_ms=since)
            return {"records": [record.value.decode() async for record in read]}
        case "tail":
            tail = client.tail(log, from_offset=command.get("from", 0), skip_trimmed=command.get("skip_trimmed", False))
            return {"records": await take(tail, command["count"]), "gaps": [[gap.start, gap.stop] for gap in tail.gaps]}
        case "consume":
            return await consume(client, command)
        case "work":
            return await work(client, command)
        case "table":
            return await call_table(client, command)
        case "copy":
            return await copy(client, command)
        case "lock" if command.get("keep"):
            await _KEPT.enter_async_context(client.lock(log, cancel_on_loss=False))
            return {}
        case "lock":
            return await lock(client, log)
        case "fence":
            return {"epoch": (await client.fence(log)).writer_epoch}
        case "trim":
            return {"start": (await client.trim_log(log, command["before"])).start_offset}
        case "append_multi":
            return await append_multi(client, command)
        case "topic":
            return await call_topic(client, command)
        case "schedule":
            return await call_schedule(client, command)
        case other:
            return {"unsupported": other}


async def append_multi(client: quorate.Client, command: Json) -> Json:
    """Appends records to one log and copies of them to another, in one step."""
    records, expected = command["records"], command.get("expected_offset")
    copies = [record + " copy" for record in records]
    parts = [
        quorate.Part(command["log"], records, producer=(uuid.uuid4().hex, 0)),
        quorate.Part(command["to"], copies, producer=(uuid.uuid4().hex, 0), expected_offset=expected),
    ]
    return {"offset": (await client.append_multi(parts))[0].first_offset}


async def produce(client: quorate.Client, command: Json) -> Json:
    """Appends with a producer, without waiting for each answer."""
    records, size = command["records"], command.get("batch", 1)
    resume = (command["producer"], 0) if "producer" in command else None
    epoch, timeout = command.get("writer_epoch"), command.get("timeout_ms", 120_000) / 1000
    settings = client.producer(command["log"], resume=resume, writer_epoch=epoch, delivery_timeout=timeout)
    answer: Json = {}
    try:
        async with settings as producer:
            submit = producer.append_batch if resume else producer.append
            submitted: list[quorate.Ticket | Json] = []
            for first in range(0, len(records), size):
                try:
                    submitted.append(await submit(records[first : first + size]))
                except quorate.Error as error:
                    submitted.append(failure(error))
                if len(submitted) % command.get("flush_every", sys.maxsize) == 0:
                    # The tickets have the errors.
                    with suppress(quorate.Error):
                        await producer.flush()
            answer["results"] = [one if isinstance(one, dict) else await result(one.result()) for one in submitted]
    except quorate.Error:
        # It could not be opened, or it fails to close because an append has failed.
        if not answer:
            raise
    return answer


async def lock(client: quorate.Client, log: str) -> Json:
    """Holds the lock of this name, and appends its token twice."""

    async def step(token: int) -> bool:
        return (await client.append(log, str(token))).first_offset % 2 == 0

    await with_lock(client, log, step)
    return {}


async def take(records: quorate.Reader, count: int) -> list[str]:
    """The first records of a tail."""
    found: list[str] = []
    async with records:
        async for record in records:
            found.append(record.value.decode())
            if len(found) == count:
                break
    return found


async def consume(client: quorate.Client, command: Json) -> Json:
    """Works on all records up to one with the value `until`, and appends a result for each."""
    lease = command.get("lease_ms", 30_000) / 1000
    async with client.consume(command["log"], command["cursor"], lease=lease) as deliveries:
        async for delivery in deliveries:
            values = delivery.batch.values()
            await delivery.append({command["to"]: [value + b" done" for value in values]})
            if values[-1].decode() == command["until"]:
                break
    return {}


async def main() -> None:
    """Answers each line."""
    # It warns when a call waits, and here that is what calls are supposed to do.
    logging.getLogger("quorate").setLevel(logging.ERROR)
    # The call `released` counts these.
    warnings.simplefilter("ignore", quorate.TopicWarning)
    async with quorate.connect(timeout=60) as client:
        while line := await asyncio.to_thread(sys.stdin.readline):
            try:
                answer = await run(client, json.loads(line))
            except quorate.Error as error:
                answer = failure(error)
            print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    asyncio.run(main())
