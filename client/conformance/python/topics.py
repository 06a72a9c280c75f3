"""The commands about topics."""

from __future__ import annotations

import asyncio
import warnings
from datetime import datetime, timedelta, timezone
from typing import Any

import quorate

Json = dict[str, Any]

_members: list[quorate.Consumer] = []
"""The worker that stays open from `join` to `leave`."""


async def call_topic(client: quorate.Client, command: Json) -> Json:
    """Carries out one call."""
    topic = command["log"]
    match command["call"]:
        case "create":
            settings = dict((await client.topic_defaults()).settings) if command.get("defaults") else {}
            if command.get("table"):
                settings["cleanup.policy"] = "compact"
            await client.create_topic(topic, partitions=command["partitions"], settings=settings)
        case "grow":
            await client.grow_topic(topic, partitions=command["partitions"])
        case "delete":
            await (client.delete_log(topic) if command.get("by") == "log" else client.delete_topic(topic))
        case "put":
            table = client.table(topic, partition=command.get("partition"))
            await table.put(command["key"], command["value"], **_condition(command))
        case "remove":
            table = client.table(topic, partition=command.get("partition"))
            await table.delete(command["key"], **_condition(command))
        case "rewind":
            await client.rewind_topic(topic, command["cursor"], command.get("target") or moment(command["since_ms"]))
        case "join":
            if not _members:
                worker = client.consume_topic(topic, command["cursor"], lease=command["lease_ms"] / 1000)
                _members.append(await worker.__aenter__())
            while len(_members[0].partitions) != command["partitions"]:
                await asyncio.sleep(0.02)
        case "leave":
            await _members.pop().close()
        case other:
            return await _QUESTIONS[other](client, command)
    return {}


def moment(unix_ms: int) -> datetime:
    """Converts a time without rounding."""
    return datetime.fromtimestamp(0, timezone.utc) + timedelta(milliseconds=unix_ms)


def text(value: bytes | None) -> str | None:
    """Decodes a key, a value or an id."""
    return None if value is None else value.decode()


def _condition(command: Json) -> Json:
    expect = command.get("expect")
    named: dict[object, Json] = {"absent": {"if_absent": True}, "any": {"if_present": True}}
    return named.get(expect, {"if_offset": expect})


def _described(partition: int, record: quorate.ReadRecord) -> Json:
    return {
        "partition": partition,
        "offset": record.offset,
        "key": text(record.key),
        "value": text(record.value),
        "headers": [name for name, _ in record.headers],
    }


async def _send(client: quorate.Client, command: Json) -> Json:
    async with client.topic_producer(command["log"], writer_epoch=command.get("writer_epoch")) as producer:
        sent = [await producer.send(value, key=value.partition(":")[0]) for value in command["records"]]
    results = [{"offset": (await one.result()).first_offset} for one in sent]
    return {"partitions": [one.partition for one in sent], "results": results}


async def _list(client: quorate.Client, command: Json) -> Json:
    return {"topics": {topic.name: topic.partitions for topic in await client.list_topics(command["log"])}}


async def _settings(client: quorate.Client, command: Json) -> Json:
    return {"settings": (await client.list_topics(command["log"]))[0].settings}


async def _differences(_client: quorate.Client, _command: Json) -> Json:
    return {"lacks": "a comparison of the partitions' settings"}


async def _get(client: quorate.Client, command: Json) -> Json:
    found = await client.table(command["log"], partition=command.get("partition")).get_many(command["keys"])
    return {"values": {text(row.key): text(row.value) for row in found.rows}}


async def _scan(client: quorate.Client, command: Json) -> Json:
    rows = client.scan_topic(command["log"], command.get("prefix", ""))
    return {"rows": [[partition, text(row.key), text(row.value)] async for partition, row in rows]}


async def _read(client: quorate.Client, command: Json) -> Json:
    return {"records": [_described(*pair) async for pair in client.read_topic(command["log"])]}


async def _tail(client: quorate.Client, command: Json) -> Json:
    async with client.tail_topic(command["log"], from_oldest=True) as tail:
        records = [_described(*await anext(tail))]
        if "partitions" in command:
            await client.grow_topic(command["log"], partitions=command["partitions"])
            await _send(client, command)
        while len(records) < command["count"]:
            records.append(_described(*await anext(tail)))
    return {"records": records}


async def _lag(client: quorate.Client, command: Json) -> Json:
    groups = {group.name: group.by_partition for group in await client.topic_lag(command["log"])}
    return {"lag": groups.get(command["cursor"])}


async def _cursors(client: quorate.Client, command: Json) -> Json:
    if command["by"] == "log":
        cursors = await client.cursors(command["log"])
        return {"cursors": [[command["log"], cursor.name, cursor.behind_records] for cursor in cursors]}
    logs = {"topic" if command["by"] == "topic" else "log_prefix": command["log"]}
    listed = client.list_cursors(**logs, cursor=command.get("cursor"))
    return {"cursors": [[one.log, one.cursor.name, one.cursor.behind_records] async for one in listed]}


async def _retain(client: quorate.Client, command: Json) -> Json:
    topic = command["log"]
    await client.set_retention(topic, quorate.Retention(max_age=command["max_age_ms"] / 1000))
    ages = []
    for partition in range(command["partitions"]):
        retention = (await client.describe_log(f"{topic}/{partition}" if partition else topic)).log.retention
        ages.append(round(retention.max_age * 1000) if retention and retention.max_age else None)
    return {"max_age_ms": ages}


async def _released(client: quorate.Client, command: Json) -> Json:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        for _ in range(2):
            values = [text(one.value) for one in await client.read(command["log"]).collect()]
    return {"values": values, "warnings": len(caught)}


_QUESTIONS = {
    "send": _send,
    "list": _list,
    "settings": _settings,
    "differences": _differences,
    "get": _get,
    "scan": _scan,
    "read": _read,
    "tail": _tail,
    "lag": _lag,
    "cursors": _cursors,
    "retain": _retain,
    "released": _released,
}
