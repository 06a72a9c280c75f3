"""What the runners for the command line and for plain HTTP have in common."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Mapping
from typing import Any

Json = dict[str, Any]
Calls = Mapping[str, Callable[[Json], Json]]
"""By the fields `do` and `call` of a command, such as "topic read"."""


class Failed(Exception):
    """A call has failed. The argument has the fields of the error."""


def serve(calls: Calls) -> None:
    """Reads commands from stdin, a line of JSON each, and answers in the same way."""
    for line in sys.stdin:
        command = json.loads(line)
        name = f"{command['do']} {command.get('call', '')}".rstrip()
        try:
            answer = calls[name](command) if name in calls else {"unsupported": name}
        except Failed as failed:
            answer = {"error": failed.args[0]}
        print(json.dumps(answer), flush=True)


def keyed(values: list[str]) -> list[Json]:
    """Returns records whose keys are the text before each value's colon."""
    return [{"key": value.partition(":")[0], "value": value} for value in values]


def described(record: Json, partition: int) -> Json:
    """Returns a record of a topic, as all runners describe it."""
    return {
        "partition": partition,
        "offset": record["offset"],
        "key": record.get("key"),
        "value": record["value"],
        "headers": [header["name"] for header in record.get("headers", [])],
    }


def lag_of(topic: Json, cursor: str) -> Json:
    """Returns the answer to `lag`, from the description of a topic."""
    groups = {group["name"]: group["partitions"] for group in topic["consumer_groups"]}
    return {"lag": [partition["lag"] for partition in groups.get(cursor, [])]}


def settings_of(topic: Json) -> Json:
    """Returns the answer to `settings`, from the description of a topic."""
    return {"settings": topic["settings"]}


def differing(topic: Json) -> Json:
    """Returns the answer to `differences`. Each of a topic's differences is a sentence that begins with a setting."""
    return {"differing": [sentence.split()[0] for sentence in topic.get("differences", [])]}
