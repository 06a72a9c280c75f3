"""Three nodes and a gateway on this machine, with the default settings."""

from __future__ import annotations

import http.client
import json
import os
import subprocess
import time
from pathlib import Path
from types import TracebackType

IDS = (1, 2, 3)
# How long the start may take, in seconds. Only for machines on which it never ends.
TIMEOUT = 120


class Nodes:
    """Runs during a `with` block. Listens on 127.0.0.1 only, on ports from `base_port` to 30 more."""

    def __init__(self, programs: Path, folder: Path, base_port: int) -> None:
        self._programs = programs
        self._folder = folder
        self._base = base_port
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        endpoints = ",".join(f"127.0.0.1:{base_port + node}" for node in IDS)
        gateway = f"127.0.0.1:{base_port + 30}"
        # Other settings in the environment belong to another cluster.
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_")}
        """For programs that use the nodes."""
        self.environment |= {"QUORATE_ENDPOINTS": endpoints, "QUORATE_URL": f"http://{gateway}"}
        self._quorate = [str(programs / "quorate"), "--profile", "/dev/null"]
        self._gateway = [*self._quorate, "gateway", "--listen", gateway]

    def __enter__(self) -> Nodes:
        try:
            for node in IDS:
                settings = self._folder / f"node{node}.toml"
                settings.write_text(self._settings(node))
                self._start(f"node{node}", [str(self._programs / "quorate-node"), "--config", str(settings)])
            for node in IDS:
                self._wait(f"node{node}", self._base + 20 + node, "/readyz")
            self._start("gateway", self._gateway)
            self._wait("gateway", self._base + 30, "/openapi.json")
        except BaseException:
            self._end()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._end()

    def _settings(self, node: int) -> str:
        def address(offset: int) -> str:
            return f'"127.0.0.1:{self._base + offset}"'

        lines = [
            'cluster_id = "0b1f3a52-7c55-4f0e-9a43-5d2f8e6c7b10"',
            f"node_id = {node}",
            f"data_dir = {json.dumps(str(self._folder / f'node{node}'))}",
            "[listen]",
            f"client = {address(node)}",
            f"peer = {address(10 + node)}",
            f"http = {address(20 + node)}",
        ]
        for other in IDS:
            lines += ["[[nodes]]", f"id = {other}", f"peer = {address(10 + other)}", f"client = {address(other)}"]
        return "\n".join(lines) + "\n"

    def _start(self, name: str, command: list[str]) -> None:
        with (self._folder / f"{name}.log").open("wb") as log:
            self._running[name] = subprocess.Popen(command, stdout=log, stderr=log, env=self.environment)

    def _wait(self, name: str, port: int, path: str) -> None:
        end = time.monotonic() + TIMEOUT
        while True:
            # Before the question, because another program may answer on its port.
            ended = self._running[name].poll() is not None
            if ended or time.monotonic() > end:
                log = (self._folder / f"{name}.log").read_text(errors="replace")
                raise SystemExit(f"{log}\n{name} {'has ended' if ended else 'does not get ready'}; its log is above")
            if _answers(port, path):
                return
            time.sleep(0.05)

    def quorate(self, *arguments: str) -> None:
        """Runs the command line."""
        command = [*self._quorate, "--timeout", "60s", *arguments]
        subprocess.run(command, env=self.environment, stdout=subprocess.DEVNULL, check=True)

    def _end(self) -> None:
        for process in self._running.values():
            process.kill()
            process.wait()


def _answers(port: int, path: str) -> bool:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    try:
        connection.request("GET", path)
        return connection.getresponse().status == 200
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()
