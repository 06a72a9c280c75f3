"""The commands about tables, and about the details of records."""

from __future__ import annotations

import asyncio
import math
from itertools import groupby
from typing import Any

import quorate

Json = dict[str, Any]

# A value of this size arrives in several pieces.
_LARGE_BYTES = 100_000
_PAUSE = 0.001


async def call_table(client: quorate.Client, command: Json) -> Json:
    """Carries out the command `table`."""
    table = client.table(command["log"])
    match command["call"]:
        case "create":
            await client.create_table(command["log"], if_absent=True, default_ttl=_ttl(command))
            return {}
        case "get":
            return _shown((await table.get_many(command["records"])).rows)
        case "delete_prefix":
            return {"deleted": (await table.delete_prefix(command["prefix"])).rows}
        case other:
            calls = {"write": _write, "scan": _scan, "expire": _expire, "watch": _watch, "recreate": _recreate}
            return await calls[other](client, command)


async def copy(client: quorate.Client, command: Json) -> Json:
    """Appends the records of one log to another as they were read, and returns their details."""
    records = await client.read(command["log"]).collect()
    await client.append(command["to"], records)
    return {"details": [[record.record_timestamp_ms, record.null_value, record.null_headers] for record in records]}


def _ttl(command: Json) -> float | None:
    return (command["ttl_ms"] / 1000 or math.inf) if "ttl_ms" in command else None


async def _write(client: quorate.Client, command: Json) -> Json:
    records = [quorate.Record(command["value"], key=key, ttl=_ttl(command)) for key in command["records"]]
    writes = [quorate.Write(command["log"], records)]
    if "expect" in command:
        writes.append(quorate.Write(command["to"], expect=command["expect"]))
    return {"offset": (await client.write_tables(writes))[0].first_offset}


async def _scan(client: quorate.Client, command: Json) -> Json:
    options = {name: command[name] for name in ("prefix", "reverse", "keys_only") if name in command}
    rows: list[quorate.Row] = []
    async for row in client.table(command["log"]).scan(**options):
        if not rows and "records" in command:
            await _write(client, command)
        rows.append(row)
    return _shown(rows)


async def _expire(client: quorate.Client, command: Json) -> Json:
    async with client.table(command["log"]).follow() as events:
        await _write(client, command)
        while True:
            if isinstance(event := await anext(events), quorate.Deleted):
                return {"deleted": event.key.decode()}


async def _watch(client: quorate.Client, command: Json) -> Json:
    async with await client.table(command["log"]).cached(level="eventual") as cache:
        writing = asyncio.create_task(_write(client, {**command, "value": "x" * _LARGE_BYTES}))
        while not (found := await cache.get_many(command["records"])).rows:
            await asyncio.sleep(_PAUSE)
        await writing
        return {"count": len(found.rows), "local": found.local}


async def _recreate(client: quorate.Client, command: Json) -> Json:
    async with await client.table(command["log"]).cached() as cache:
        await client.delete_log(command["log"])
        while cache.failure is None:
            await asyncio.sleep(_PAUSE)
        await client.create_table(command["log"], if_absent=True)
        await _write(client, command)
        return _shown((await cache.get_many(command["records"])).rows)


def _shown(rows: list[quorate.Row]) -> Json:
    return {
        "count": len(rows),
        "keys": [row.key.decode() for row in rows],
        "values": [value for value, _ in groupby(row.value.decode() for row in rows)],
        "details": [[row.record_timestamp_ms, False, row.null_headers] for row in rows],
    }
