"""Plays the scenarios about topics and schedules with plain requests to the gateway, as a user of curl would."""

from __future__ import annotations

import json
import os
import time
import uuid
from collections.abc import Iterator, Mapping
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

from serving import Failed, Json, described, differing, keyed, lag_of, serve, settings_of

_GATEWAY = urlsplit(os.environ["QUORATE_URL"]).netloc
_TIMEOUT = 60.0
_PAUSE = 0.05
_WARNINGS = ("Quorate-Partitions", "Quorate-Skips-Compacted")
# Small, so that the scenarios need several pages.
_PAGE = 2


def request(method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None) -> HTTPResponse:
    """Sends a request until it is answered. All attempts have one idempotency key. Text is sent as it is."""
    sent = {"Idempotency-Key": uuid.uuid4().hex, "Connection": "close", **(headers or {})}
    if body is not None and not isinstance(body, str):
        sent["Content-Type"] = "application/json"
        body = json.dumps(body)
    end = time.monotonic() + _TIMEOUT
    while True:
        connection = HTTPConnection(_GATEWAY, timeout=_TIMEOUT)
        try:
            connection.request(method, path, None if body is None else body.encode(), sent)
            response = connection.getresponse()
            if response.status < 400:
                return response
            problem = json.load(response)
        except (OSError, HTTPException) as error:
            problem = {"kind": "UNAVAILABLE", "effect": "UNKNOWN", "retryable": True, "detail": str(error)}
        connection.close()
        if not problem["retryable"] or time.monotonic() > end:
            raise Failed(problem)
        time.sleep(_PAUSE)


def ask(method: str, path: str, body: object = None) -> Any:
    """Returns the answer to a request."""
    with closing(request(method, path, body)) as response:
        return json.load(response)


def change(method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None) -> Json:
    """Sends a request whose answer doesn't matter."""
    request(method, path, body, headers).close()
    return {}


def pages(path: str, field: str) -> Iterator[Json]:
    """Yields the elements of a list that has pages."""
    query: Json = {"limit": _PAGE}
    while True:
        page = ask("GET", f"{path}&{urlencode(query)}")
        yield from page[field]
        if page.get("at_end") or page["next_page"] is None:
            return
        query["page"] = page["next_page"]


def _log(command: Json) -> str:
    return f"/v1/logs/{quote(command['log'], safe='')}"


def _topic(command: Json) -> str:
    return f"/v1/topics/{command['log']}"


def _query(command: Json, *names: str) -> str:
    return urlencode({name: command[name] for name in names if name in command})


def create_topic(command: Json) -> Json:
    body: Json = {name: command[name] for name in ("partitions", "defaults") if name in command}
    if command.get("table"):
        body["settings"] = {"cleanup.policy": "compact"}
    return change("PUT", _topic(command), body)


def grow(command: Json) -> Json:
    return change("PATCH", _topic(command), {"partitions": command["partitions"]})


def list_topics(command: Json) -> Json:
    topics = ask("GET", f"/v1/topics?prefix={command['log']}")["topics"]
    return {"topics": {topic["name"]: topic["partition_count"] for topic in topics}}


def send(command: Json) -> Json:
    return change("POST", f"{_topic(command)}/records", keyed(command["records"]))


def change_row(method: str, command: Json) -> Json:
    path = f"{_log(command)}/row?{_query(command, 'key', 'partition')}"
    match command.get("expect"):
        case None:
            condition = {}
        case "absent":
            condition = {"If-None-Match": "*"}
        case "any":
            condition = {"If-Match": "*"}
        case offset:
            with closing(request("GET", path)) as row:
                condition = {"If-Match": f'"{row.headers["Quorate-Incarnation"]}-{offset}"'}
    return change(method, path, command.get("value"), condition)


def get(command: Json) -> Json:
    rows = ask("POST", f"{_log(command)}/lookups?{_query(command, 'partition')}", {"keys": command["keys"]})["rows"]
    return {"values": {row["key"]: row["value"] for row in rows}}


def scan(command: Json) -> Json:
    rows = pages(f"{_topic(command)}/rows?{_query(command, 'prefix')}", "rows")
    return {"rows": [[row["partition"], row["key"], row["value"]] for row in rows]}


def read(command: Json) -> Json:
    records = pages(f"{_topic(command)}/records?", "records")
    return {"records": [described(record, record["partition"]) for record in records]}


def _batches(stream: HTTPResponse) -> Iterator[Json]:
    """Yields the server-sent events without a name."""
    name = ""
    for line in stream:
        field, _, value = line.decode().rstrip("\n").partition(":")
        if field == "event":
            name = value.strip()
        elif field == "data" and name == "problem":
            raise Failed(json.loads(value))
        elif field == "data" and not name:
            yield json.loads(value)
        elif not line.strip():
            name = ""


def tail(command: Json) -> Json:
    records: list[Json] = []
    with closing(request("GET", f"{_topic(command)}/tail?from=oldest")) as stream:
        for batch in _batches(stream):
            if not records and "partitions" in command:
                grow(command)
                send(command)
            records += [described(record, batch["partition"]) for record in batch["records"]]
            if len(records) >= command["count"]:
                break
    return {"records": records}


def rewind(command: Json) -> Json:
    body = {"to": command["target"]} if "target" in command else {"since": str(command["since_ms"])}
    return change("PUT", f"{_topic(command)}/cursors/{command['cursor']}", body)


def list_cursors(command: Json) -> Json:
    parameter = "topic" if command["by"] == "topic" else "log_prefix"
    cursors = pages(f"/v1/cursors?{parameter}={command['log']}&{_query(command, 'cursor')}", "cursors")
    return {"cursors": [[cursor["log"], cursor["name"], cursor["behind_records"]] for cursor in cursors]}


def released(command: Json) -> Json:
    """The gateway doesn't know its clients, so each answer has the headers that take the place of warnings."""
    is_scan = command["with"] == "scan"
    with closing(request("GET", _log(command) + ("/rows" if is_scan else "/records"))) as response:
        answer = json.load(response)
    values = [record["value"] for record in (answer["rows"] if is_scan else answer)]
    return {"values": values, "warnings": sum(name in response.headers for name in _WARNINGS)}


def work(command: Json) -> Json:
    claims = f"{_topic(command)}/cursors/{command['cursor']}/claims"
    member = uuid.uuid4().hex
    done: list[str] = []
    end = time.monotonic() + _TIMEOUT
    while len(done) < command["count"] and time.monotonic() < end:
        answer = ask("POST", claims, {"member": member, "wait_ms": 1000})
        if page := answer.get("page"):
            done += [record["value"] for record in page["records"]]
            acknowledgement = {"claim": page["claim"], "done": [record["offset"] for record in page["records"]]}
            change("POST", f"{_log(answer)}/cursors/{command['cursor']}/acknowledgements", acknowledgement)
    change("POST", claims, {"member": member, "leave": True})
    return {"done": done}


def schedule(command: Json) -> Json:
    when = f"at={command['at_ms']}" if "at_ms" in command else f"after={command['after_ms']}ms"
    record = {"key": command.get("key"), "value": command["value"]}
    return dict(ask("POST", f"{_log(command)}/scheduled?{when}&{_query(command, 'id')}", record))


def list_scheduled(command: Json) -> Json:
    scheduled = [
        {"id": one["id"], "key": one["record"].get("key"), "value": one["record"]["value"], "due_ms": one["due_ms"]}
        for one in pages(f"{_log(command)}/scheduled?", "scheduled")
    ]
    return {"scheduled": scheduled}


if __name__ == "__main__":
    serve(
        {
            "create": lambda command: change("PUT", _log(command), {}),
            "work": work,
            "topic create": create_topic,
            "topic grow": grow,
            "topic delete": lambda command: change("DELETE", _topic(command)),
            "topic list": list_topics,
            "topic settings": lambda command: settings_of(ask("GET", _topic(command))),
            "topic differences": lambda command: differing(ask("GET", _topic(command))),
            "topic send": send,
            "topic put": lambda command: change_row("PUT", command),
            "topic remove": lambda command: change_row("DELETE", command),
            "topic get": get,
            "topic scan": scan,
            "topic read": read,
            "topic tail": tail,
            "topic rewind": rewind,
            "topic lag": lambda command: lag_of(ask("GET", _topic(command)), command["cursor"]),
            "topic cursors": list_cursors,
            "topic released": released,
            "schedule append": schedule,
            "schedule list": list_scheduled,
            "schedule cancel": lambda command: ask("DELETE", f"{_log(command)}/scheduled?{_query(command, 'id')}"),
        }
    )
