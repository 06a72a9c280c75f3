"""Child processes. Each one ends with its `with` block, and each wait has a timeout."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

TIMEOUT_S = 180
"""The limit for things that must happen. It only keeps a broken run from hanging."""

T = TypeVar("T")


class Failure(Exception):
    pass


def until(what: str, probe: Callable[[], T | None]) -> T:
    """Returns the first result of `probe` that is true."""
    deadline = time.monotonic() + TIMEOUT_S
    while not (result := probe()):
        if time.monotonic() > deadline:
            raise Failure(f"timed out waiting for {what}")
        time.sleep(0.2)
    return result


def attempt(*command: str | Path, stdin: str = "", **options: Any) -> subprocess.CompletedProcess[str]:
    try:
        return subprocess.run(
            command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S, check=False, **options
        )
    except subprocess.TimeoutExpired as expired:
        raise Failure(f"{expired}\n{(expired.stderr or b'').decode()[-3000:]}") from None


def run(*command: str | Path, stdin: str = "", **options: Any) -> str:
    """Returns the output of a command that must succeed."""
    done = attempt(*command, stdin=stdin, **options)
    if done.returncode:
        raise Failure(f"{' '.join(map(str, command))} failed:\n{done.stdout[-1000:]}{done.stderr[-3000:]}")
    return done.stdout


class Process:
    """A program that runs in the background, and can be started again. Its output goes to `log`."""

    def __init__(self, log: Path, *command: str | Path, **options: Any) -> None:
        self.log, self._command, self._options = log, command, options
        self.start()

    def start(self) -> None:
        with self.log.open("ab") as out:
            self._log_start = out.tell()
            self._child = subprocess.Popen(
                self._command, stdin=subprocess.DEVNULL, stdout=out, stderr=out, start_new_session=True, **self._options
            )

    def output(self) -> str:
        """What the process has printed since its last start."""
        return self.log.read_bytes()[self._log_start :].decode(errors="replace")

    def until(self, what: str, probe: Callable[[], T | None]) -> T:
        """Like `until`, but fails at once if the process exits."""

        def while_running() -> T | None:
            if self._child.poll() is not None:
                raise Failure(f"{self.log.stem} exited before {what}")
            return probe()

        try:
            return until(what, while_running)
        except Failure as failure:
            raise Failure(f"{failure}\n{self.output()[-3000:]}") from None

    def stop(self) -> None:
        """Lets the process shut down in order."""
        self._child.terminate()
        until(f"{self.log.stem} to exit", lambda: self._child.poll() is not None)

    def kill(self) -> None:
        if self._child.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._child.pid, signal.SIGKILL)
        self._child.wait()

    def __enter__(self) -> Process:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
