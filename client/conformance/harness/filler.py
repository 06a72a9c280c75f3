"""Large values. A scenario writes `[5000 x]` for that many letters, and answers are abbreviated in the same way."""

from __future__ import annotations

import json
import re

from .scenario import Json

_ABBREVIATION = re.compile(r"\[(\d+) x\]")
_RUN = re.compile(r"x{1000,}")


def expanded(command: Json) -> Json:
    """Returns the command with its letters written out."""
    return dict(json.loads(_ABBREVIATION.sub(lambda found: "x" * int(found[1]), json.dumps(command))))


def abbreviated(text: str) -> str:
    """The reverse, for runs of at least a thousand letters."""
    return _RUN.sub(lambda found: f"[{found.end() - found.start()} x]", text)
