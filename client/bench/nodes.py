"""Three nodes and a gateway on this machine, with the default settings."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from types import TracebackType

sys.path.append(str(Path(__file__).resolve().parents[2] / "local"))
from launcher import Launcher


class Nodes:
    """Runs during a `with` block. Listens on 127.0.0.1 only, on ports from `base_port` to 30 more."""

    def __init__(self, programs: Path, folder: Path, base_port: int) -> None:
        self._programs = programs
        self._folder = folder
        self._base = base_port
        # Other settings in the environment belong to another cluster.
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_")}
        """For programs that use the nodes."""
        self._quorate = [str(programs / "quorate"), "--profile", "/dev/null"]

    def __enter__(self) -> Nodes:
        self._launcher = Launcher(self._programs, self._folder, "--base-port", str(self._base))
        endpoints = ",".join(self._launcher.endpoints)
        gateway = f"127.0.0.1:{self._base + 30}"
        self.environment |= {"QUORATE_ENDPOINTS": endpoints, "QUORATE_URL": f"http://{gateway}"}
        try:
            self._launcher.start_nodes()
            self._launcher.wait_for_nodes()
            options = ("--listen", gateway, "--endpoints", endpoints)
            self._launcher.launch("gateway", "quorate", "gateway", *options).wait_until_ready()
        except BaseException:
            self._launcher.close()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._launcher.close()

    def quorate(self, *arguments: str) -> None:
        """Runs the command line."""
        command = [*self._quorate, "--timeout", "60s", *arguments]
        subprocess.run(command, env=self.environment, stdout=subprocess.DEVNULL, check=True)
