"""The client of quorate-launcher, for tests and benchmarks in Python.

`quorate-launcher --help` explains the options and the requests.
"""

from __future__ import annotations

import contextlib
import subprocess
import threading
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from signal import SIGKILL


class LaunchError(Exception):
    """A request has failed."""


class Launcher:
    """Configures nodes in `folder`. Servers that are started run until `close`, or until this program exits."""

    def __init__(self, programs: Path, folder: Path, *options: str, env: Mapping[str, str] | None = None) -> None:
        program = subprocess.check_output([Path(__file__).with_name("find-launcher.sh"), programs], text=True)
        command = [program.rstrip("\n"), str(programs), str(folder), *options]
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(command, stdin=pipe, stdout=pipe, encoding="utf-8", env=env)
        self._lock = threading.Lock()
        self.endpoints = self.ask("endpoints")
        """The addresses at which the nodes listen for clients, each as HOST:PORT."""
        self.nodes = {node: Launched(self, f"node{node}") for node in range(1, len(self.endpoints) + 1)}

    def ask(self, *request: str) -> list[str]:
        """Returns the results of a request. Threads take turns."""
        assert not any("\t" in word or "\n" in word for word in request), f"a word has a separator: {request}"
        assert self._process.stdout is not None
        with self._lock:
            # A launcher that has exited is reported below.
            with contextlib.suppress(BrokenPipeError):
                print(*request, sep="\t", file=self._process.stdin, flush=True)
            status, *results = self._process.stdout.readline().rstrip("\n").split("\t")
        if status != "ok":
            raise LaunchError("\n".join(results) or f"quorate-launcher has exited with {self._process.wait()}")
        return results

    def start_nodes(self) -> None:
        """Starts the nodes that don't run."""
        for node in self.nodes.values():
            node.start()

    def wait_for_nodes(self) -> None:
        for node in self.nodes.values():
            node.wait_until_ready()

    def launch(self, name: str, program: str, *arguments: str) -> Launched:
        """Starts another server, such as a gateway."""
        self.ask("add", name, program, *arguments)
        server = Launched(self, name)
        server.start()
        return server

    def leader(self) -> int:
        """Waits until a node leads all groups, and returns its id."""
        return int(self.ask("leader")[0])

    def close(self) -> None:
        """Kills all servers, and waits for their exit."""
        self._process.communicate()


@dataclass(frozen=True)
class Launched:
    """A node or another server."""

    launcher: Launcher
    name: str

    def start(self) -> None:
        """Starts the server, unless it runs."""
        self.launcher.ask("start", self.name)

    def wait_until_ready(self) -> None:
        self.launcher.ask("ready", self.name)

    def signal(self, number: int) -> None:
        self.launcher.ask("signal", self.name, str(int(number)))

    def wait_for_exit(self) -> None:
        self.launcher.ask("wait", self.name)

    def kill(self) -> None:
        self.signal(SIGKILL)
        self.wait_for_exit()
