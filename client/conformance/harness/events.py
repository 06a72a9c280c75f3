"""What can happen in a scenario, to a request or between two calls."""

from __future__ import annotations

import json
from collections.abc import Callable
from concurrent.futures import Future
from itertools import count

from .cluster import Cluster
from .defaults import set_default
from .faults import Fault, Faults, Message
from .history import History
from .runner import Runner
from .scenario import Json

# Records as Kafka's clients can write them.
_HEADERS = [{"name": "empty", "value": ""}, {"name": "null", "null_value": True}]
_NULL_HEADER: list[Json] = [{"key": "k", "value": "v", "record_timestamp_ms": 1700000000123, "headers": _HEADERS}]
_NULL_VALUE: list[Json] = [{"null_value": True, "record_timestamp_ms": 0}]
_EMPTY_VALUE: list[Json] = [{"value": ""}]


class Events:
    """`log` is the one to which everything happens that concerns a log."""

    def __init__(self, cluster: Cluster, faults: Faults, log: str, runners: list[Runner], history: History) -> None:
        self._cluster = cluster
        self._log = log
        self._runners = runners
        self._history = history
        self._others = count(1)
        self.epochs: list[int] = []
        """What the fences have returned."""
        self._named: dict[str, Fault] = {
            "lose the request": lambda message: message.cut(),
            "lose the answer": lambda message: message.lose_answer(),
            "hold the answer": lambda message: message.hold_answer(),
            "cut all connections": lambda _: faults.cut_all(),
            "kill the leader": lambda message: cluster.kill_leader(message.forward),
            # These are over before the request arrives.
            "pause the leader": _before(cluster.pause_leader),
            "move the leader": _before(cluster.move_leader),
            "kill the client": _before(self._kill_clients),
            "append another record": _before(self._append_another),
            "append a null header": _before(lambda: self._append_json(_NULL_HEADER)),
            "append a null value": _before(lambda: self._append_json(_NULL_VALUE)),
            "append an empty value": _before(lambda: self._append_json(_EMPTY_VALUE)),
            "run a command under the lock": _before(lambda: cluster.hold_lock(log)),
            "evict a command with a lease of 3 s": _before(lambda: cluster.evict_command(log, lease="3s")),
            "evict the holder": _before(lambda: cluster.evict_holder(log)),
            "find the lock taken": _before(lambda: cluster.require_taken_lock(log)),
            "fence the log": _before(self._fence),
            "recreate the log": _before(self._recreate),
            "delete partition 2": _before(self._delete_partition),
            "make a week the default retention": _before(self._set_default_retention),
        }

    def fault(self, name: str) -> Fault:
        """Returns what a scenario calls by this name."""
        return self._named[name]

    def happen(self, name: str) -> None:
        """Lets something happen between two calls."""
        self._named[name](_Nothing())

    def _kill_clients(self) -> None:
        for runner in self._runners:
            runner.kill()

    def _append_another(self) -> None:
        record = f"another {next(self._others)}"
        self._cluster.quorate("append", self._log, stdin=record)
        self._history.note_other("log", record)

    def _append_json(self, records: list[Json]) -> None:
        self._cluster.quorate("append", self._log, "--format", "json", stdin="\n".join(map(json.dumps, records)))

    def _fence(self) -> None:
        # On a busy machine, a fence may be repeated, and so raise the epoch by more than one.
        self.epochs.append(int(self._cluster.quorate("fence", self._log, "--epoch-only")))

    def _delete_partition(self) -> None:
        self._cluster.quorate("log", "delete", f"{self._log}/2", "--yes")
        self._history.forget("log/2")

    def _set_default_retention(self) -> None:
        # It stays for the cluster's later scenarios, which are too short to notice.
        set_default(self._cluster.kafka, "log.retention.ms", "604800000")

    def _recreate(self) -> None:
        self._cluster.quorate("log", "delete", self._log, "--yes")
        self._cluster.quorate("log", "create", self._log)
        self._history.forget("log")


def _before(happen: Callable[[], object]) -> Fault:
    def fault(message: Message) -> None:
        happen()
        message.forward()

    return fault


class _Nothing:
    """In place of a request."""

    def forward(self) -> None:
        pass

    cut = hold_answer = forward

    def lose_answer(self) -> Future[bool]:
        raise AssertionError("there is no answer between calls")
