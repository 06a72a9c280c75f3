"""Quorate's own SDKs as long-running applications, through the runners of client/conformance."""

from __future__ import annotations

import json
import select
import subprocess
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from .processes import TIMEOUT_S, Failure, attempt
from .secured import Secured
from .servers import ROOT
from .trial import Trial

LANGUAGES = ("rust", "python", "go", "typescript")
NOT_BUILT = 3
LOCK_IS_TAKEN = 75
RECORDS = 200
"""The tail and the worker of an application end with this many records."""


def command_of(language: str, folder: Path) -> str | None:
    """The line for a shell that starts a runner. `None` if the SDK can't run here, which is reported."""
    done = attempt(ROOT / "client/conformance/runner.sh", language, folder)
    if done.returncode == NOT_BUILT:
        print(f"SKIPPED {language}: no logins, because {done.stderr.strip()}")
        return None
    if done.returncode:
        raise Failure(f"the runner for {language} can't be built:\n{done.stderr}")
    return done.stdout


class Runner:
    """One process with one client."""

    def __init__(self, log: Path, command: str, env: Mapping[str, str], cleanup: ExitStack) -> None:
        self._log = log
        pipe = subprocess.PIPE
        with log.open("ab") as errors:
            words = ["bash", "-c", f"exec {command}"]
            self._child = subprocess.Popen(words, stdin=pipe, stdout=pipe, stderr=errors, env=env, text=True)
        cleanup.enter_context(self._child)
        cleanup.callback(self._child.kill)

    def begin(self, **command: object) -> None:
        print(json.dumps(command), file=self._child.stdin, flush=True)

    def answer(self) -> Any:
        assert self._child.stdout is not None
        is_ready = select.select([self._child.stdout], [], [], TIMEOUT_S)[0]
        line = self._child.stdout.readline() if is_ready else ""
        if not line or '"error"' in line:
            raise Failure(f"{self._log.stem} failed: {line or 'no answer'}\n{self._log.read_text()[-3000:]}")
        return json.loads(line)


class SdkApplication:
    """A producer that holds a lock, a tail and a worker. Each keeps its client and its streams until `finish`."""

    def __init__(self, trial: Trial, name: str, command: str, env: Mapping[str, str], cleanup: ExitStack) -> None:
        self._trial = trial
        self._name = name
        self._sent = 0
        # The tag puts both logs into one group, which the worker's atomic appends need.
        self._log = f"{{{name}}}.in"
        self._results = f"{{{name}}}.done"
        errors = trial.folder / f"{name}.log"
        self._producer, self._tail, self._worker = (Runner(errors, command, env, cleanup) for _ in range(3))
        self._call(do="create", log=self._log)
        self._call(do="create", log=self._results)
        self._call(do="lock", log=name, keep=True)
        self._tail.begin(do="tail", log=self._log, count=RECORDS)
        self._worker.begin(do="consume", log=self._log, cursor="worker", to=self._results, until=str(RECORDS - 1))

    def _call(self, **command: object) -> None:
        self._producer.begin(**command)
        self._producer.answer()

    def _append(self, count: int) -> None:
        records = [str(number) for number in range(self._sent, self._sent + count)]
        self._call(do="append_each", log=self._log, records=records)
        self._sent += count

    def step(self) -> None:
        if self._sent < RECORDS - 1:
            self._append(1)

    def finish(self, cluster: Secured) -> None:
        while self._sent < RECORDS:
            self._append(1)
        values = [str(number) for number in range(RECORDS)]
        self._trial.expect(f"{self._name}: the tail has all records", self._tail.answer()["records"] == values, True)
        self._worker.answer()
        results = cluster.command("read", self._results).splitlines()
        is_complete = results == [f"{value} done" for value in values]
        self._trial.expect(f"{self._name}: the worker has one result for each", is_complete, True)
        rival = attempt(cluster.programs / "quorate", "lock", self._name, "--wait", "0", "--", "true", env=cluster.env)
        self._trial.expect(f"{self._name}: exit code of a rival for the lock", rival.returncode, LOCK_IS_TAKEN)
