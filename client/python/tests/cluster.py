"""Real nodes on this machine. QUORATE_BIN_DIR names the folder with `quorate-node` and `quorate`."""

from __future__ import annotations

import atexit
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import pytest

import quorate
from ports import reserve

sys.path.append(str(Path(__file__).resolve().parents[3] / "local"))
from launcher import Launched, Launcher

CLUSTER_ID = "6a5f0c44-93a1-4a5e-9d5a-0a2b3c4d5e6f"
# The port is reserved, so no other test listens on it.
NOWHERE = f"127.0.0.1:{reserve(1)}"


def until(condition: Callable[[], bool]) -> None:
    """Waits for a condition."""
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, "the condition was not met within a minute"
        time.sleep(0.02)


def program(name: str) -> str:
    """Returns the path of a program, or skips the test."""
    binaries = os.environ.get("QUORATE_BIN_DIR")
    if not binaries:
        pytest.skip("QUORATE_BIN_DIR is not set, so there are no real nodes to test with")
    return str(Path(binaries).resolve() / name)


class Cluster:
    """The addresses of three nodes, each as HOST:PORT."""

    def __init__(self, endpoints: list[str]) -> None:
        self.endpoints = endpoints

    def connect(self) -> quorate.sync.Client:
        """Returns a client."""
        return quorate.sync.connect(*self.endpoints, timeout=60)


class MortalCluster(Cluster):
    """Three nodes that a test configures, starts and kills itself."""

    def __init__(self, folder: Path) -> None:
        programs = Path(program("quorate")).parent
        self._launcher = Launcher(programs, folder, "--cluster-id", CLUSTER_ID, "--small-files")
        # A test may start its nodes again after it has ended them all.
        atexit.register(self._launcher.close)
        super().__init__(self._launcher.endpoints)
        self.nodes: dict[int, Launched] = {}

    def run(self, *arguments: str) -> str:
        """Runs the command line and returns what it prints."""
        command = [program("quorate"), *arguments]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

    def start(self, *nodes: int) -> None:
        """Starts nodes, 1 to 3."""
        for node in nodes:
            self.nodes[node] = self._launcher.nodes[node]
            self.nodes[node].start()

    def end(self, *nodes: int, how: signal.Signals = signal.SIGKILL) -> None:
        """Ends nodes."""
        running = [self.nodes.pop(node) for node in nodes]
        for process in running:
            process.signal(how)
        for process in running:
            process.wait_for_exit()

    def leader(self, log: str) -> int:
        """Returns the node that leads the group of a log."""
        with self.connect() as client:
            leader = client.describe_log(log, level="linearizable").header.leader
        assert leader is not None
        return self.endpoints.index(leader.removeprefix("http://")) + 1
