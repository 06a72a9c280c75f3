"""The program that plays a scenario with an SDK."""

from __future__ import annotations

import json
import os
import subprocess
import threading

from .filler import abbreviated, expanded
from .scenario import Json

# The limit for an answer. It only catches programs that hang, because their own timeout is shorter.
_TIMEOUT = 150.0


class Silent(Exception):
    """A runner did not answer."""


class Runner:
    """A running program. It reads commands from stdin, a line of JSON each, and answers in the same way."""

    def __init__(self, command: list[str], environment: dict[str, str]) -> None:
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env={**os.environ, **environment}
        )

        self.killed = False

    def kill(self) -> None:
        """Kills it in the middle of a command."""
        self.killed = True
        self._process.kill()

    def ask(self, command: Json) -> Json:
        """Sends a command and returns the answer, or `{"killed": true}`."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        silent = threading.Timer(_TIMEOUT, self._process.kill)
        silent.start()
        try:
            self._process.stdin.write(json.dumps(expanded(command)) + "\n")
            self._process.stdin.flush()
            line = self._process.stdout.readline()
        except BrokenPipeError:
            line = ""
        finally:
            silent.cancel()
        if self.killed:
            return {"killed": True}
        if not line:
            raise Silent(f"the runner has ended, or was silent for {_TIMEOUT:.0f} s, after {command}")
        answer: Json = json.loads(abbreviated(line))
        return answer

    def close(self) -> None:
        """Stops it by closing its input."""
        silent = threading.Timer(_TIMEOUT, self._process.kill)
        silent.start()
        self._process.communicate()
        silent.cancel()
