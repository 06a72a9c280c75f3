"""Makes `quorate/sync` from `quorate/aio`: the same code without `async` and `await`.

    python make_sync.py            # writes the files
    python make_sync.py --check    # fails if one of them is outdated

Only `_wait.py` is written by hand for both, and `_interruption.py` is for asyncio alone. Needs ruff.
"""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

PACKAGE = Path(__file__).parent / "python" / "quorate"
NOT_MADE = ("_interruption.py", "_wait.py")

# In this order.
CHANGES = [
    (r"(?ms)^ *# asyncio only$.*?^ *# end\n", ""),
    (r"(?m)^ *- `cancel_on_loss`.*\n", ""),
    (r"\basync (def|for|with)\b", r"\1"),
    (r"\bawait ", ""),
    (r"__a(enter|exit|iter|next)__", r"__\1__"),
    (r"\bStopAsyncIteration\b", "StopIteration"),
    (r"\bAsyncIterator\b", "Iterator"),
    (r"\banext\b", "next"),
    (r"\bquorate\.connect\b", "quorate.sync.connect"),
    (r"If the task is cancelled", "If Ctrl-C ends the call"),
    (r"when a wait is cancelled", "when Ctrl-C ends a wait"),
    (r"The client for asyncio, which `quorate` itself exports\.", "The client for programs without asyncio."),
]


def made_from(source: str) -> str:
    """Returns the blocking form of a module."""
    for old, new in CHANGES:
        source = re.sub(old, new, source)
    for command in ["check", "--quiet", "--fix", "--unsafe-fixes", "--select=F401,F841,I,UP028"], ["format", "--quiet"]:
        ruff = ["ruff", *command, "--no-cache", "--stdin-filename", str(PACKAGE / "sync" / "made.py"), "-"]
        source = subprocess.run(ruff, input=source, stdout=subprocess.PIPE, text=True, check=True).stdout
    return source


def main() -> None:
    """Writes or compares."""
    outdated = []
    for source in sorted((PACKAGE / "aio").glob("*.py")):
        made = PACKAGE / "sync" / source.name
        if source.name in NOT_MADE:
            continue
        text = "# Made by make_sync.py. Change the file of the same name in aio.\n" + made_from(source.read_text())
        if made.exists() and made.read_text() == text:
            continue
        outdated.append(made.name)
        if "--check" not in sys.argv[1:]:
            made.write_text(text)
    if outdated and "--check" in sys.argv[1:]:
        sys.exit(f"run make_sync.py: quorate/sync is older than quorate/aio: {', '.join(outdated)}")


if __name__ == "__main__":
    main()
