"""Three nodes on this machine, a gateway, and a proxy in front of each of them."""

from __future__ import annotations

import http.client
import json
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from itertools import cycle
from pathlib import Path

from .faults import Faults
from .ports import reserve
from .proxy import Proxy
from .scenario import Json

PORTS = 16
"""How many ports a cluster needs."""

_NODES = (1, 2, 3)
# The limit for things that must happen. It only keeps a broken run from hanging.
_TIMEOUT = 120.0


class Cluster:
    """Listens on 127.0.0.1 only, on free ports."""

    def __init__(self, programs: Path, folder: Path) -> None:
        base_port = reserve(PORTS)
        self._programs = programs
        self._folder = folder
        self._base = base_port
        self._commands: dict[str, list[str]] = {}
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        self._paused: subprocess.Popen[bytes] | None = None
        self._readers = cycle(_NODES)
        self._before_trim: dict[str, list[str]] = {}
        # Several faults can happen at the same time.
        self._change = threading.RLock()
        self.at_nodes = Faults()
        """What happens to the connections of gRPC clients."""
        self.at_gateway = Faults()
        """What happens to the connections of HTTP clients."""
        self._proxies = [Proxy(base_port + 10 + node, base_port + node, self.at_nodes, http2=True) for node in _NODES]
        self._proxies.append(Proxy(base_port + 15, base_port + 14, self.at_gateway, http2=False))
        self.endpoints = ",".join(f"127.0.0.1:{base_port + 10 + node}" for node in _NODES)
        """The proxies of the nodes, which the nodes themselves call their addresses."""
        self.gateway = f"http://127.0.0.1:{base_port + 15}"
        """The proxy of the gateway."""

    def start(self) -> None:
        """Returns when the nodes can do everything."""
        for node in _NODES:
            settings = self._folder / f"node{node}.toml"
            settings.write_text(self._settings(node))
            self._commands[f"node{node}"] = [str(self._programs / "quorate-node"), "--config", str(settings)]
        self.heal()
        self.quorate("log", "create", "first")
        # Until each node knows that the others have cursors, too.
        _until(lambda: self._try("cursor", "move", "first", "cursor", "--to", "end"), "the nodes have no cursors")
        endpoints = ("--endpoints", self.endpoints)
        self._commands["gateway"] = self._command("gateway", "--listen", f"127.0.0.1:{self._base + 14}", *endpoints)

        def answers() -> bool:
            self.start_missing()
            return self._get(self._base + 14, "/openapi.json")[0] == 200

        _until(answers, "the gateway does not answer")

    def _settings(self, node: int) -> str:
        def address(offset: int) -> str:
            return f'"127.0.0.1:{self._base + offset}"'

        lines = [
            'cluster_id = "6a5f0c44-93a1-4a5e-9d5a-0a2b3c4d5e6f"',
            f"node_id = {node}",
            f"data_dir = {json.dumps(str(self._folder / f'node{node}'))}",
            "[listen]",
            f"client = {address(node)}",
            f"advertise_client = {address(10 + node)}",
            f"peer = {address(3 + node)}",
            f"http = {address(6 + node)}",
            # Little space, which is also faster to reserve.
            "[log]",
            "segment_mb = 16",
            "[disk]",
            "reserve_mb = 0",
        ]
        for other in _NODES:
            lines += ["[[nodes]]", f"id = {other}", f"peer = {address(3 + other)}", f"client = {address(10 + other)}"]
        return "\n".join(lines) + "\n"

    def start_missing(self) -> None:
        """Starts what does not run."""
        with self._change:
            for name, command in self._commands.items():
                if name not in self._running or self._running[name].poll() is not None:
                    with (self._folder / f"{name}.log").open("ab") as log:
                        self._running[name] = subprocess.Popen(command, stdout=log, stderr=log)

    def heal(self) -> None:
        """Starts the nodes that are down, and returns when all three work."""

        def work() -> bool:
            # Retry: a node exits at once if another program's connection happens to use its port.
            self.start_missing()
            return all(self._get(self._base + 6 + node, "/readyz")[0] == 200 for node in _NODES)

        _until(work, "the nodes do not work")

    def leader(self) -> int:
        """Returns the node that leads."""
        found: list[int] = []

        def ask() -> bool:
            for node in _NODES:
                status, body = self._get(self._base + 6 + node, "/leader?local=1")
                if status == 200:
                    found.append(int(json.loads(body)["groups"][0]["leader"]["id"]))
                    return True
            return False

        _until(ask, "no node leads")
        return found[0]

    def kill_leader(self, just_before: Callable[[], None]) -> None:
        """Kills the leader. It is down until `heal`."""
        with self._change:
            self.heal()
            process = self._running[f"node{self.leader()}"]
            just_before()
            process.kill()
            process.wait()

    def pause_leader(self) -> None:
        """Stops the leader, as if its machine were suspended. What is sent to it waits until `resume`."""
        with self._change:
            self.heal()
            self._paused = self._running[f"node{self.leader()}"]
            self._paused.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Returns when a paused node works again, and so has read what was sent to it."""
        with self._change:
            if self._paused is not None:
                self._paused.send_signal(signal.SIGCONT)
                self._paused = None
                self.heal()

    def move_leader(self) -> None:
        """Makes another node the leader."""
        with self._change:
            self.heal()
            before = self.leader()
            after = before % len(_NODES) + 1

            def moved() -> bool:
                # Repeat: on a busy machine, an election may undo it at once.
                self._run("member", "lead", str(after), timeout="5s")
                return self.leader() != before

            _until(moved, f"node {before} still leads")

    def quorate(self, *arguments: str, stdin: str = "") -> str:
        """Runs the command line, bypassing the proxies, and returns what it prints."""
        ran = self._run(*arguments, stdin=stdin)
        assert ran.returncode == 0, f"quorate {' '.join(arguments)}: {ran.stderr}"
        return ran.stdout

    def _try(self, *arguments: str) -> bool:
        return self._run(*arguments).returncode == 0

    def _run(self, *arguments: str, stdin: str = "", timeout: str = "60s") -> subprocess.CompletedProcess[str]:
        nodes = ",".join(f"127.0.0.1:{self._base + node}" for node in _NODES)
        command = [*self._command(*arguments), "--endpoints", nodes, "--timeout", timeout]
        return subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)

    def _command(self, *arguments: str) -> list[str]:
        return [str(self._programs / "quorate"), "--profile", "/dev/null", *arguments]

    def remember(self, log: str) -> None:
        """Saves the values of a log before it is trimmed, so that `values` still returns all of them."""
        self._before_trim[log] = self.values(log)

    def values(self, log: str) -> list[str]:
        """Returns the values of a log from offset 0 on. A missing log has none."""
        records, saved = self.records(log), self._before_trim.get(log, [])
        trimmed = saved[: records[0]["offset"]] if records else saved
        offsets = range(len(trimmed), len(trimmed) + len(records))
        assert [record["offset"] for record in records] == list(offsets), "the log has gaps"
        return trimmed + [record["value"] for record in records]

    def records(self, log: str) -> list[Json]:
        """Reads a log, from a different node each time."""
        records: list[Json] = []

        def read() -> bool:
            # Bypasses the proxies, and includes everything that was acknowledged.
            node = f"127.0.0.1:{self._base + next(self._readers)}"
            ran = self._run("read", log, "--output", "json", "--node", node, "--consistency", "linearizable")
            records[:] = [json.loads(line) for line in ran.stdout.splitlines()]
            # A node that has just started, or a cluster that elects its leader, can't answer yet.
            return ran.returncode == 0 or "LOG_NOT_FOUND" in ran.stderr

        _until(read, f"{log} can't be read")
        return records

    def _get(self, port: int, path: str) -> tuple[int, str]:
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
        try:
            connection.request("GET", path)
            answer = connection.getresponse()
            return answer.status, answer.read().decode()
        except (OSError, http.client.HTTPException):
            return 0, ""
        finally:
            connection.close()

    def end(self) -> None:
        """Stops everything that was started."""
        for process in self._running.values():
            process.kill()
            process.wait()
        for proxy in self._proxies:
            proxy.close()


def _until(done: Callable[[], bool], otherwise: str) -> None:
    end = time.monotonic() + _TIMEOUT
    while not done():
        if time.monotonic() > end:
            raise TimeoutError(otherwise)
        time.sleep(0.02)
