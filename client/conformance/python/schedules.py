"""The commands about scheduled records."""

from __future__ import annotations

from typing import Any

from topics import moment, text

import quorate

Json = dict[str, Any]


async def call_schedule(client: quorate.Client, command: Json) -> Json:
    """Carries out one call."""
    schedule = client.schedule(command["log"])
    match command["call"]:
        case "append":
            record = quorate.Record(command["value"], key=command.get("key"))
            after = command["after_ms"] / 1000 if "after_ms" in command else None
            at = moment(command["at_ms"]) if "at_ms" in command else None
            return {"id": text(await schedule.append(record, after=after, at=at, id=command.get("id")))}
        case "list":
            return {"scheduled": [_described(one) async for one in schedule.list()]}
        case "cancel":
            return {"cancelled": await schedule.cancel(command["id"])}
        case other:
            return {"unsupported": other}


def _described(one: quorate.Scheduled) -> Json:
    return {"id": text(one.id), "key": text(one.record.key), "value": text(one.record.value), "due_ms": one.due_ms}
