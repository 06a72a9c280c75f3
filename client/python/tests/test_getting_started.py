"""The Python program of Getting started works."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from cluster import Cluster

PAGE = Path(__file__).parents[3] / "docs/getting-started.md"


def test_the_program_handles_each_record_once(cluster: Cluster) -> None:
    program = PAGE.read_text().partition("```python\n")[2].partition("```")[0]
    environment = {**os.environ, "QUORATE_ENDPOINTS": ",".join(cluster.endpoints)}
    command = [sys.executable, "-W", "error", "-c", program]
    for _ in range(2):
        printed = subprocess.check_output(command, env=environment, text=True, timeout=60)
        assert printed == "packed\nshipped\ndelivered\n"
