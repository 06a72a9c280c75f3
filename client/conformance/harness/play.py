"""Plays a scenario with an SDK, or through another way in."""

from __future__ import annotations

import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path

from .answers import differences, unexpected
from .cluster import Cluster, CommandFailed
from .events import Events
from .faults import Faults, Plan
from .filler import abbreviated
from .history import History
from .runner import Runner, Silent
from .scenario import Call, Json, Scenario, Step


@dataclass(frozen=True)
class Way:
    """A way into the cluster, and the program that plays scenarios through it."""

    name: str
    command: list[str]
    http: bool = False
    """Whether it speaks to the HTTP gateway."""


@dataclass
class Outcome:
    """What a scenario has shown."""

    problems: list[str] = field(default_factory=list)
    passed: int = 0
    """The number of steps that the way has played without a problem."""
    lacking: list[str] = field(default_factory=list)
    """For each step that the way lacks, the reason that its runner gave."""


_WAYS = Path(__file__).resolve().parents[1] / "ways"

COMMAND_LINE = Way("cli", [sys.executable, str(_WAYS / "command_line.py")])
"""It also stands in for a way that lacks a change which later steps need."""

PLAIN_HTTP = Way("http", [sys.executable, str(_WAYS / "plain_http.py")], http=True)

_numbers = count(1)


def play(cluster: Cluster, way: Way, scenario: Scenario) -> Outcome:
    """Plays all steps, and checks the logs."""
    cluster.start_missing()
    name = f"{way.name}-{scenario.name}-{next(_numbers)}"
    has_topic = any(call.command["do"] == "topic" for step in scenario.steps for call in step.calls)
    # With a common tag, all logs are in one group. A topic's name can't have one.
    game = _Game(cluster, way, f"{name}." if has_topic else f"{{{name}}}/", keeps_history=not scenario.every_way)
    try:
        for number, step in enumerate(scenario.steps, 1):
            game.play(number, step)
    except (CommandFailed, Silent) as error:
        # The problems of earlier steps may be the cause.
        return Outcome([*game.outcome.problems, str(error)])
    finally:
        game.end()
    game.outcome.problems += game.history.check(lambda log: list(map(abbreviated, cluster.values(game.prefix + log))))
    return game.outcome


class _Game:
    def __init__(self, cluster: Cluster, way: Way, prefix: str, *, keeps_history: bool) -> None:
        self._cluster = cluster
        self._way = way
        self._keeps_history = keeps_history
        self._runners: list[Runner] = []
        self._stand_ins: list[Runner] = []
        self.prefix = prefix
        self.outcome = Outcome()
        self.history = History()
        self._events = Events(cluster, self._faults_of(way), f"{prefix}log", self._runners, self.history)

    def play(self, number: int, step: Step) -> None:
        """Plays a step, and records its outcome."""
        if step.happens is not None:
            self._events.happen(step.happens)
        elif step.quorate:
            self._cluster.quorate(*(word.replace("LOG", f"{self.prefix}log") for word in step.quorate))
        elif step.stand_in:
            self._stand_in(number, step)
        else:
            known = len(self.outcome.problems)
            reason = self._ask(number, step, self._way, self._runners)
            if reason is None:
                self.outcome.passed += len(self.outcome.problems) == known
                return
            self.outcome.lacking.append(reason)
            if any(call.changes for call in step.calls):
                self._stand_in(number, step)

    def _stand_in(self, number: int, step: Step) -> None:
        if reason := self._ask(number, step, COMMAND_LINE, self._stand_ins):
            self.outcome.problems.append(f"step {number}: the command line can't stand in, since it lacks {reason}")

    def _ask(self, number: int, step: Step, way: Way, runners: list[Runner]) -> str | None:
        """Makes a step's calls and records any problems, or returns what the way lacks."""
        runners[:] = [runner for runner in runners if not runner.killed]
        while len(runners) < len(step.calls):
            runners.append(Runner(way.command, self._environment(way)))
        for call in step.calls:
            if call.command["do"] == "trim":
                self._cluster.remember(self._command(call)["log"])
        faults = self._faults_of(way)
        faults.delay = step.delay_ms / 1000
        sent = [self._plan(call, faults) for call in step.calls]
        began = time.monotonic()
        with ThreadPoolExecutor() as pool:
            answers = list(pool.map(Runner.ask, runners, map(self._command, step.calls)))
        took_ms = (time.monotonic() - began) * 1000
        problems = [f"nothing has happened to {text!r}" for text in self._end_faults()]
        if took_ms < step.at_least_ms:
            problems.append(f"it has taken {took_ms:.0f} ms instead of at least {step.at_least_ms} ms")
        self._cluster.resume()
        for answer in answers:
            if "lacks" in answer:
                return str(answer["lacks"])
        for call, answer, plans in zip(step.calls, answers, sent, strict=True):
            if "epoch" in answer:
                self._events.epochs.append(answer["epoch"])
            repeated = any(plan.passed > 1 for plan in plans)
            problems += unexpected(call, answer, repeated=repeated) or differences(call, answer, self.prefix)
            if self._keeps_history:
                self.history.note(number, call.command, answer)
        where = f"step {number}" if way == self._way else f"step {number}, through the command line"
        self.outcome.problems += [f"{where}: {problem}" for problem in problems]
        return None

    def _faults_of(self, way: Way) -> Faults:
        return self._cluster.at_gateway if way.http else self._cluster.at_nodes

    def _environment(self, way: Way) -> dict[str, str]:
        if way.http:
            return {"QUORATE_URL": self._cluster.gateway}
        return {"QUORATE_ENDPOINTS": self._cluster.endpoints, "KAFKA_BROKERS": self._cluster.kafka}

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

    def _plan(self, call: Call, faults: Faults) -> list[Plan]:
        """Begins with what happens during a call. Returns plans that count how often it is sent."""
        counting = []
        if records := call.command.get("records"):
            for counted in self._cluster.at_nodes, self._cluster.at_gateway:
                counting.append(Plan(records[0], []))
                counted.add_plan(counting[-1])
        for text, names in call.faults.items():
            faults.add_plan(Plan(text, [self._events.fault(name) for name in names]))
        for text, name in call.always.items():
            faults.add_plan(Plan(text, [], self._events.fault(name)))
        return counting

    def _end_faults(self) -> list[str]:
        return self._cluster.at_nodes.end() + self._cluster.at_gateway.end()

    def end(self) -> None:
        """Ends the clients."""
        self._end_faults()
        self._cluster.resume()
        for runner in self._runners + self._stand_ins:
            runner.close()
