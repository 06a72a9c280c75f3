#!/usr/bin/env python3
"""Forwards to ci/manual.py, because the manuals of releases name this path."""

import runpy
from pathlib import Path

runpy.run_path(str(Path(__file__).resolve().parents[1] / "ci/manual.py"), run_name="__main__")
