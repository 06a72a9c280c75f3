"""Plays a scenario with an SDK."""

from __future__ import annotations

import json
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import count

from .cluster import Cluster
from .events import Events
from .faults import Plan
from .history import History
from .runner import Runner
from .scenario import Call, Json, Scenario, Step


@dataclass(frozen=True)
class Sdk:
    """An SDK, and the program that plays scenarios with it."""

    name: str
    command: list[str]
    http: bool = False
    """Whether it speaks to the gateway."""


_numbers = count(1)


def play(cluster: Cluster, sdk: Sdk, scenario: Scenario) -> list[str]:
    """Returns what is wrong."""
    cluster.start_missing()
    name = f"{sdk.name}-{scenario.name}-{next(_numbers)}"
    has_topic = any(call.command["do"] == "topic" for step in scenario.steps for call in step.calls)
    # With a common tag, all logs are in one group. A topic's name can't have one.
    game = _Game(cluster, sdk, f"{name}." if has_topic else f"{{{name}}}/")
    try:
        for number, step in enumerate(scenario.steps, 1):
            game.play(number, step)
    finally:
        game.end()
    return game.problems + game.history.check(lambda log: cluster.values(game.prefix + log))


class _Game:
    def __init__(self, cluster: Cluster, sdk: Sdk, prefix: str) -> None:
        self._cluster = cluster
        self._sdk = sdk
        self._faults = cluster.at_gateway if sdk.http else cluster.at_nodes
        self._runners: list[Runner] = []
        self.prefix = prefix
        self.problems: list[str] = []
        self.history = History()
        self._events = Events(cluster, self._faults, f"{prefix}log", self._runners, self.history)

    def play(self, number: int, step: Step) -> None:
        """Plays a step, and records any problems."""
        if step.happens is not None:
            self._events.happen(step.happens)
            return
        self._runners[:] = [runner for runner in self._runners if not runner.killed]
        while len(self._runners) < len(step.calls):
            self._runners.append(Runner(self._sdk.command, self._addresses()))
        for call in step.calls:
            if call.command["do"] == "trim":
                self._cluster.remember(self._command(call)["log"])
        self._faults.delay = step.delay_ms / 1000
        sent = [self._plan(call) for call in step.calls]
        began = time.monotonic()
        with ThreadPoolExecutor() as pool:
            answers = list(pool.map(Runner.ask, self._runners, map(self._command, step.calls)))
        took_ms = (time.monotonic() - began) * 1000
        problems = [f"nothing has happened to {text!r}" for text in self._end_faults()]
        if took_ms < step.at_least_ms:
            problems.append(f"it has taken {took_ms:.0f} ms instead of at least {step.at_least_ms} ms")
        self._cluster.resume()
        for call, answer, plans in zip(step.calls, answers, sent, strict=True):
            if "epoch" in answer:
                self._events.epochs.append(answer["epoch"])
            repeated = any(plan.passed > 1 for plan in plans)
            problems += _unexpected(call, answer, repeated=repeated) + self._differences(call, answer)
            self.history.note(number, call.command, answer)
        self.problems += [f"step {number}: {problem}" for problem in problems]

    def _differences(self, call: Call, answer: Json) -> list[str]:
        """Compares an answer with the fields that the scenario gives, in which log names have no prefix."""
        actual = json.loads(json.dumps(answer).replace(self.prefix, ""))
        if call.command.get("topic"):
            # A topic promises an order only among the records of one key.
            actual.get("done", []).sort(key=lambda value: value.partition(":")[0])
        return [
            f"{call.command['do']} returned {key} {actual.get(key)}, not {expected}"
            for key, expected in call.answer.items()
            if actual.get(key) != expected
        ]

    def _addresses(self) -> dict[str, str]:
        if self._sdk.http:
            return {"QUORATE_URL": self._cluster.gateway}
        return {"QUORATE_ENDPOINTS": self._cluster.endpoints}

    def _command(self, call: Call) -> Json:
        """What the runner gets."""
        command = {"log": "log", **call.command}
        epoch = command.get("writer_epoch", 0)
        if 0 < epoch <= len(self._events.epochs):
            command["writer_epoch"] = self._events.epochs[epoch - 1]
        if "since" in command:
            record = self._cluster.records(self.prefix + command["log"])[command.pop("since")]
            command["since_ms"] = record["timestamp_ms"]
        return {key: self.prefix + value if key in ("log", "to") else value for key, value in command.items()}

    def _plan(self, call: Call) -> list[Plan]:
        """Begins with what happens during a call. Returns plans that count how often it is sent."""
        counting = []
        if records := call.command.get("records"):
            for faults in self._cluster.at_nodes, self._cluster.at_gateway:
                counting.append(Plan(records[0], []))
                faults.add_plan(counting[-1])
        for text, names in call.faults.items():
            self._faults.add_plan(Plan(text, [self._events.fault(name) for name in names]))
        for text, name in call.always.items():
            self._faults.add_plan(Plan(text, [], self._events.fault(name)))
        return counting

    def _end_faults(self) -> list[str]:
        return self._cluster.at_nodes.end() + self._cluster.at_gateway.end()

    def end(self) -> None:
        """Ends the clients."""
        self._end_faults()
        self._cluster.resume()
        for runner in self._runners:
            runner.close()


def _unexpected(call: Call, answer: Json, *, repeated: bool) -> list[str]:
    """Compares an answer with what the scenario expects."""
    name, wanted = call.command["do"], dict(call.error or {})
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
