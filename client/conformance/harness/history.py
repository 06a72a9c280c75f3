"""What clients have done with the logs of a scenario, and the answers that they got."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable

from .checker import Appended, Outcome, Seen, check
from .scenario import Json


class History:
    """By the names that the scenario gives to its logs."""

    def __init__(self) -> None:
        self._appended: dict[str, list[Appended]] = defaultdict(list)
        self._seen: dict[str, list[Seen]] = defaultdict(list)
        self._locked: set[str] = set()
        self._consumed: list[tuple[str, str]] = []

    def note(self, step: int, command: Json, answer: Json) -> None:
        """Adds a call of an SDK."""
        log = command.get("log", "log")
        match command["do"]:
            case "append" | "append_each" | "produce" as kind:
                outcomes = _outcomes(answer, command)
                self._appended[log].append(Appended(command["records"], outcomes, kind != "append_each", step))
            case "topic" if "results" in answer:
                self._note_by_key(step, command, answer)
            case "append_multi":
                self._appended[log].append(Appended(command["records"], _outcomes(answer, command), step=step))
                copies = [f"{record} copy" for record in command["records"]]
                effect: Outcome = answer["error"]["effect"] if "error" in answer else "APPLIED"
                self._appended[command["to"]].append(Appended(copies, [effect] * len(copies), step=step))
            case "work" if "error" not in answer:
                dead = command["fail"] + command.get("reject", [])
                self._appended[command["to"]].append(Appended(dead, ["APPLIED"] * len(dead)))
            case "lock":
                self._locked.add(log)
            case "consume" if "error" not in answer:
                self._consumed.append((log, command["to"]))
            case "read" | "tail" if "error" not in answer:
                gaps = answer.get("gaps")
                start = command["since"] if "since" in command else command.get("from", 0)
                first = gaps[-1][1] if gaps else start
                self._seen[log].append(Seen(first, answer["records"], step, command.get("count")))

    def _note_by_key(self, step: int, command: Json, answer: Json) -> None:
        topic = command.get("log", "log")
        parts: dict[int, Appended] = defaultdict(lambda: Appended([], [], step=step))
        outcomes = _outcomes(answer, command)
        for record, partition, outcome in zip(command["records"], answer["partitions"], outcomes, strict=True):
            parts[partition].records.append(record)
            parts[partition].outcomes.append(outcome)
        for partition, part in parts.items():
            self._appended[f"{topic}/{partition}" if partition else topic].append(part)

    def note_other(self, log: str, record: str) -> None:
        """Adds a record that was appended without the SDK."""
        self._appended[log].append(Appended([record], ["APPLIED"]))

    def forget(self, log: str) -> None:
        """There is another log of this name."""
        self._appended[log], self._seen[log] = [], []

    def check(self, read: Callable[[str], list[str]]) -> list[str]:
        """Returns what is wrong with the logs. `read` returns the values that one has."""
        for log, to in self._consumed:
            results = [f"{record} done" for call in self._appended[log] for record in call.records]
            self._appended[to].append(Appended(results, ["APPLIED"] * len(results)))
        return [problem for log in self._locked for problem in _overlaps(read(log))] + [
            problem for log, calls in self._appended.items() for problem in check(read(log), calls, self._seen[log])
        ]


def _overlaps(values: list[str]) -> list[str]:
    """Each holder of a lock appends its token twice."""
    tokens = [int(value) for value in values]
    in_turns = sorted([*set(tokens)] * 2)
    return [] if tokens == in_turns else [f"the holders of a lock overlap, or their tokens don't rise: {tokens}"]


def _outcomes(answer: Json, command: Json) -> list[Outcome]:
    """What an answer says about each record."""
    records, size = command["records"], command.get("batch", 1)
    if "killed" in answer:
        return ["UNKNOWN"] * len(records)
    if "results" not in answer:
        # One result for all.
        answer, size = {"results": [answer]}, len(records)
    outcomes: list[Outcome] = []
    for number in range(len(records)):
        result = answer["results"][number // size]
        outcomes.append(result["error"]["effect"] if "error" in result else result["offset"] + number % size)
    return outcomes
