"""Compares a runner's answer with what the scenario expects."""

from __future__ import annotations

import json
from operator import itemgetter

from .scenario import Call, Json


def unexpected(call: Call, answer: Json, *, repeated: bool) -> list[str]:
    """Returns what is wrong about the call's success or its error."""
    name = call.name
    wanted = dict(call.error or {})
    if "unsupported" in answer:
        return [f"the runner doesn't know {name}"]
    errors = [one["error"] for one in [answer, *answer.get("results", [])] if "error" in one]
    if not errors:
        return [f"{name} has succeeded, which is wrong: {answer}"] if wanted else []
    if repeated and wanted.get("effect") == "NONE":
        # The machine was so slow that the call was sent again. Then nobody can know what the first request does.
        wanted["effect"] = ["NONE", "UNKNOWN"]
    for error in errors:
        agrees = [error[key] in (want if isinstance(want, list) else [want]) for key, want in wanted.items()]
        if not agrees or not all(agrees):
            return [f"{name} has failed: {error}"]
    return []


def differences(call: Call, answer: Json, prefix: str) -> list[str]:
    """Returns the fields that differ. In a scenario, the names of logs lack the `prefix`."""
    actual = json.loads(json.dumps(answer).replace(prefix, ""))
    if call.command.get("topic"):
        # A topic promises an order only among the records of one key.
        actual.get("done", []).sort(key=lambda value: value.partition(":")[0])
    if call.command["do"] == "topic" and "records" in actual:
        # The sort is stable, so each partition keeps the order in which its records were returned.
        actual["records"] = [_line(record) for record in sorted(actual["records"], key=itemgetter("partition"))]
    if "scheduled" in actual:
        actual["scheduled"].sort(key=itemgetter("id"))
    if "settings" in actual:
        actual["settings"] = {name: actual["settings"].get(name) for name in call.answer.get("settings", [])}
    return [
        f"{call.name} returned {key} {actual.get(key)}, not {expected}"
        for key, expected in call.answer.items()
        if actual.get(key) != expected
    ]


def _line(record: Json) -> str:
    """Writes a record of a topic as `PARTITION@OFFSET KEY=VALUE`, followed by the names of its headers."""
    key = "" if record["key"] is None else f"{record['key']}="
    return " ".join([f"{record['partition']}@{record['offset']}", key + record["value"], *record["headers"]])
