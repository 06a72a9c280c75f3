"""Plays the scenarios about topics and schedules with the program `quorate`."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from pathlib import Path

from serving import Failed, Json, described, differing, keyed, lag_of, serve, settings_of

_PROGRAM = Path(os.environ["QUORATE_BIN_DIR"]) / "quorate"
_OPTIONS = ("--profile", "/dev/null", "--output", "json", "--timeout", "60s")
# A tail or a worker waits for missing records without a limit. This ends it before the harness kills the runner.
_LIMIT = ("timeout", "--verbose", "90s")


@dataclass(frozen=True)
class Ran:
    """The documents that a command has printed."""

    output: list[Json]
    notices: list[str]


def run(*arguments: object, records: Sequence[Json] = (), accept: str = "") -> Ran:
    """Runs a command with records as its input. Raises its error, unless that is of the kind `accept`."""
    stdin = "".join(json.dumps(record) + "\n" for record in records)
    ran = subprocess.run(_words(arguments), input=stdin, capture_output=True, text=True, check=False)
    remarks = [json.loads(line) for line in ran.stderr.splitlines() if line.startswith("{")]
    if ran.returncode != 0:
        error = _error(ran.stderr)
        if error["kind"] != accept:
            raise Failed(error)
    return Ran(_documents(ran.stdout), [remark["notice"] for remark in remarks if "notice" in remark])


def _words(arguments: Sequence[object]) -> list[str]:
    return [str(word) for word in (*_LIMIT, _PROGRAM, *_OPTIONS, *arguments)]


def _documents(text: str) -> list[Json]:
    """Records have a line each, and other answers have several."""
    documents = []
    while text := text.lstrip():
        document, end = json.JSONDecoder().raw_decode(text)
        documents.append(document)
        text = text[end:]
    return documents


def _error(stderr: str) -> Json:
    for line in stderr.splitlines():
        if line.startswith('{"error"'):
            return dict(json.loads(line)["error"])
    return {"kind": "FAILED", "effect": "UNKNOWN", "message": stderr}


def _option(command: Json, name: str) -> list[object]:
    return [f"--{name}", command[name]] if name in command else []


def _time(unix_ms: int) -> str:
    moment = datetime.fromtimestamp(0, timezone.utc) + timedelta(milliseconds=unix_ms)
    return moment.isoformat(timespec="milliseconds")


def change(*arguments: object, records: Sequence[Json] = ()) -> Json:
    """Runs a command whose output doesn't matter."""
    run(*arguments, records=records)
    return {}


def create_topic(command: Json) -> Json:
    flags = [flag for name, flag in {"table": "--table", "defaults": "--with-defaults"}.items() if command.get(name)]
    return change("topic", "create", command["log"], *_option(command, "partitions"), *flags)


def grow(command: Json) -> Json:
    return change("topic", "grow", command["log"], *_option(command, "partitions"))


def list_topics(command: Json) -> Json:
    (listing,) = run("topic", "list", command["log"]).output
    return {"topics": {topic["name"]: topic["partition_count"] for topic in listing["topics"]}}


def describe(command: Json) -> Json:
    return run("topic", "describe", command["log"]).output[0]


def send(command: Json) -> Json:
    return change("topic", "produce", command["log"], "--format", "json", records=keyed(command["records"]))


def _key_options(command: Json) -> list[object]:
    expect = command.get("expect")
    named: dict[object, list[object]] = {None: [], "absent": ["--if-absent"], "any": ["--if-present"]}
    return [*named.get(expect, ["--if-offset", expect]), *_option(command, "partition")]


def get(command: Json) -> Json:
    rows = run("get", command["log"], *command["keys"], *_option(command, "partition"), accept="KEY_NOT_FOUND").output
    return {"values": {row["key"]: row["value"] for row in rows}}


def scan(command: Json) -> Json:
    rows = run("topic", "scan", command["log"], *_option(command, "prefix")).output
    return {"rows": [[row["partition"], row["key"], row["value"]] for row in rows]}


def read(command: Json) -> Json:
    records = run("topic", "read", command["log"]).output
    return {"records": [described(record, record["partition"]) for record in records]}


def tail(command: Json) -> Json:
    words = _words(["topic", "tail", command["log"], "--from", "oldest", "--limit", command["count"]])
    records: list[Json] = []
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        try:
            for record in map(json.loads, process.stdout):
                if not records and "partitions" in command:
                    grow(command)
                    send(command)
                records.append(described(record, record["partition"]))
        except Failed:
            process.terminate()
            raise
        stderr = process.stderr.read()
    if process.returncode != 0:
        raise Failed(_error(stderr))
    return {"records": records}


def rewind(command: Json) -> Json:
    target = command.get("target") or _time(command["since_ms"])
    return change("topic", "rewind", command["log"], command["cursor"], "--to", target)


def released(command: Json) -> Json:
    """Each run of the program is a new client, so there is no second call that must stay silent."""
    ran = run(command["with"], command["log"])
    return {"values": [record["value"] for record in ran.output], "warnings": len(ran.notices)}


def work(command: Json) -> Json:
    records = run("topic", "consume", command["log"], *_option(command, "cursor"), "--limit", command["count"]).output
    return {"done": [record["value"] for record in records]}


def schedule(command: Json) -> Json:
    when = ["--at", _time(command["at_ms"])] if "at_ms" in command else ["--after", f"{command['after_ms']}ms"]
    record = {"key": command.get("key"), "value": command["value"]}
    ran = run("append", command["log"], "--format", "json", *when, *_option(command, "id"), records=[record])
    return {"id": ran.output[0]["id"]}


def list_scheduled(command: Json) -> Json:
    records = run("scan", command["log"], "--scheduled").output
    return {"scheduled": [{name: record.get(name) for name in ("id", "key", "value", "due_ms")} for record in records]}


def cancel(command: Json) -> Json:
    (answer,) = run("delete-key", command["log"], command["id"], "--scheduled", accept="KEY_NOT_FOUND").output
    return {"cancelled": answer["cancelled"]}


if __name__ == "__main__":
    serve(
        {
            "create": lambda command: change("log", "create", command["log"], "--if-absent"),
            "work": work,
            "topic create": create_topic,
            "topic grow": grow,
            "topic delete": lambda command: change("topic", "delete", command["log"], "--yes"),
            "topic list": list_topics,
            "topic settings": lambda command: settings_of(describe(command)),
            "topic differences": lambda command: differing(describe(command)),
            "topic send": send,
            "topic put": lambda c: change("put", c["log"], c["key"], c["value"], *_key_options(c)),
            "topic remove": lambda c: change("delete-key", c["log"], c["key"], *_key_options(c)),
            "topic get": get,
            "topic scan": scan,
            "topic read": read,
            "topic tail": tail,
            "topic rewind": rewind,
            "topic lag": lambda command: lag_of(run("topic", "lag", command["log"]).output[0], command["cursor"]),
            "topic cursors": lambda _: {"lacks": "a list of the cursors of many logs"},
            "topic released": released,
            "schedule append": schedule,
            "schedule list": list_scheduled,
            "schedule cancel": cancel,
        }
    )
