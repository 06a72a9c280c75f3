"""The commands about topics."""

from __future__ import annotations

import asyncio
from typing import Any

import quorate

_members: list[quorate.Consumer] = []
"""The worker that stays open from `join` to `leave`."""


async def call_topic(client: quorate.Client, command: dict[str, Any]) -> dict[str, Any]:
    """Carries out one call."""
    topic = command["log"]
    match command["call"]:
        case "create":
            await client.create_topic(topic, partitions=command["partitions"])
        case "send":
            async with client.topic_producer(topic) as producer:
                sent = [await producer.send(value, key=value.partition(":")[0]) for value in command["records"]]
            results = [{"offset": (await one.result()).first_offset} for one in sent]
            return {"partitions": [one.partition for one in sent], "results": results}
        case "join":
            if not _members:
                worker = client.consume_topic(topic, command["cursor"], lease=command["lease_ms"] / 1000)
                _members.append(await worker.__aenter__())
            while len(_members[0].partitions) != command["partitions"]:
                await asyncio.sleep(0.02)
        case "leave":
            await _members.pop().close()
        case other:
            raise ValueError(f"topics have no call {other}")
    return {}
