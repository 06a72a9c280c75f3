"""The files in `scenarios/`. The README says how to write one."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

Json = dict[str, Any]

COMMANDS = {
    "create",
    "append",
    "append_each",
    "append_multi",
    "produce",
    "table",
    "copy",
    "lock",
    "fence",
    "trim",
    "read",
    "tail",
    "consume",
    "work",
    "topic",
    "schedule",
}

_READING_CALLS = {"cursors", "differences", "get", "lag", "list", "read", "released", "scan", "settings", "tail"}


@dataclass(frozen=True)
class Call:
    """A command for a runner, and what happens meanwhile."""

    command: Json
    faults: dict[str, list[str]] = field(default_factory=dict)
    """By the text that has to pass: what happens the first time, the second time and so on."""
    always: dict[str, str] = field(default_factory=dict)
    """The same, for each time."""
    error: Json | None = None
    """What the answer must be, if it is an error. Texts in a list are alternatives."""
    answer: Json = field(default_factory=dict)
    """Fields that the answer must have."""

    @property
    def name(self) -> str:
        """What reports call it."""
        return f"{self.command['do']} {self.command.get('call', '')}".rstrip()

    @property
    def changes(self) -> bool:
        """Whether later steps may depend on it."""
        return self.error is None and self.command.get("call") not in _READING_CALLS


@dataclass(frozen=True)
class Step:
    """Calls at the same time, each by a client of its own, or something that happens between calls."""

    calls: list[Call]
    happens: str | None = None
    delay_ms: int = 0
    at_least_ms: int = 0
    """How long the calls must take."""
    quorate: list[str] = field(default_factory=list)
    """The arguments of a command that runs between calls."""
    stand_in: bool = False
    """Whether the command line makes the call, instead of the way that is tested."""


@dataclass(frozen=True)
class Scenario:
    """What an SDK has to get through."""

    name: str
    proves: str
    steps: list[Step]
    every_way: bool = False
    """Whether the command line, HTTP and Kafka play it too. Its own reads then take the place of the checker."""


def load(path: Path) -> Scenario:
    """Reads a file."""
    content = json.loads(path.read_text())
    steps = [_step(step) for step in content["steps"]]
    return Scenario(path.stem, content["proves"], steps, content.get("every_way", False))


def _step(step: Json) -> Step:
    if "happens" in step:
        return Step([], step["happens"])
    if "quorate" in step:
        return Step([], quorate=step["quorate"])
    stand_in = step.pop("stand_in", False)
    calls = [_call(dict(call)) for call in step.get("together", [step])]
    return Step(calls, delay_ms=step.get("delay_ms", 0), at_least_ms=step.get("at_least_ms", 0), stand_in=stand_in)


def _call(step: Json) -> Call:
    step.pop("delay_ms", None)
    step.pop("at_least_ms", None)
    faults, always, error = step.pop("faults", {}), step.pop("always", {}), step.pop("error", None)
    answer = step.pop("answer", {})
    assert step.get("do") in COMMANDS, f"no command: {step}"
    if isinstance(step.get("records"), str):
        step["records"] = _range(step["records"])
    return Call(step, faults, always, error, answer)


def _range(text: str) -> list[str]:
    """`p00..p99` are a hundred records."""
    found = re.fullmatch(r"(\w*?)(\d+)\.\.\1(\d+)", text)
    assert found, f"not a range of records: {text}"
    name, first, last = found.groups()
    return [f"{name}{number:0{len(first)}}" for number in range(int(first), int(last) + 1)]
