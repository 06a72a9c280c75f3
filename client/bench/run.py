#!/usr/bin/env python3
"""Measures every SDK that can run here with the same workloads and the same three nodes. See README.md."""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from typing import Any

from nodes import Nodes

Json = dict[str, Any]
Values = dict[tuple[str, str, str], list[float]]
"""What each round has measured, by workload, figure and SDK."""

HERE = Path(__file__).resolve().parent
# What the programs get as an argument, what it is called, and the figures that are reported of it.
WORKLOADS = {
    "1": ("append, 1 caller", ["p50_us", "p99_us"]),
    "64": ("append, 64 callers", ["records_per_s", "p99_us"]),
    "produce": ("append, producer", ["records_per_s"]),
    "read": ("read", ["records_per_s"]),
}
UNITS = {"p50_us": "p50, µs", "p99_us": "p99, µs", "records_per_s": "records/s"}
# How long a program may take, in seconds. Only for one that hangs.
TIMEOUT = 600


def find_sdks(programs: Path, work: Path, missing: list[str]) -> dict[str, list[str]]:
    """Returns the command of each SDK's program, and adds to `missing` what can't be measured."""
    sdks = {"Rust": [str(programs / "examples" / "rates")]}

    package, native = work / "python", programs / "lib_native.so"
    if native.exists():
        shutil.copytree(HERE.parent / "python" / "python", package)
        shutil.copy(native, package / "quorate" / "_native.abi3.so")
    python = ["env", f"PYTHONPATH={package}", sys.executable]
    if subprocess.run([*python, "-c", "import quorate"], capture_output=True, check=False).returncode == 0:
        sdks["Python"] = [*python, str(HERE / "rates.py")]
    else:
        missing.append(f"Python, because there is no {native} of this version, and no installed package")

    go = shutil.which("go", path=f"{os.environ['PATH']}:/usr/local/go/bin")
    if go is None:
        missing.append("Go, because there is no go")
    elif subprocess.run([go, "build", "-o", str(work / "go"), "."], cwd=HERE / "go", check=False).returncode == 0:
        sdks["Go"] = [str(work / "go")]
    else:
        missing.append("Go, because its program can't be built")

    if shutil.which("node") is None:
        missing.append("TypeScript, because there is no node")
    elif not (HERE.parent / "typescript" / "dist" / "index.js").exists():
        missing.append("TypeScript, because it is not built (client/typescript/check.sh does it)")
    else:
        sdks["TypeScript"] = ["node", str(HERE / "rates.mjs")]
        missing.append("TypeScript, append, producer, because the client has none")
    return sdks


def measure(command: list[str], environment: dict[str, str]) -> dict[str, float]:
    """Runs a program, and returns all figures of its workload."""
    ran = subprocess.run(command, env=environment, stdout=subprocess.PIPE, timeout=TIMEOUT, check=True)
    measured: Json = json.loads(ran.stdout)
    if measured["records"] == 0:
        raise ValueError("there was no record")
    figures = {"records_per_s": measured["records"] / measured["seconds"]}
    if latencies := sorted(measured.get("latencies_us", [])):
        figures |= {f"p{part}_us": latencies[len(latencies) * part // 100] for part in (50, 99)}
    return figures


def play_round(number: int, sdks: dict[str, list[str]], nodes: Nodes, seconds: float, values: Values) -> list[str]:
    """Measures everything once, and returns what has failed."""
    # Each round begins with another SDK.
    names = [*sdks]
    names = names[number % len(names) :] + names[: number % len(names)]
    logs, failed = [], []
    for workload, (title, reported) in WORKLOADS.items():
        print(f"round {number + 1}: {title}", file=sys.stderr)
        for name in names:
            if (name, workload) == ("TypeScript", "produce"):
                continue
            # All read the same log.
            log = f"{number}-Rust-produce" if workload == "read" else f"{number}-{name}-{workload}"
            # The nodes still flush and compact what the last program has written.
            time.sleep(seconds)
            try:
                if log not in logs:
                    nodes.quorate("log", "create", log)
                    logs.append(log)
                figures = measure([*sdks[name], workload, log, str(seconds)], nodes.environment)
            except (subprocess.SubprocessError, ValueError) as error:
                failed.append(f"{name}, {title}, in round {number + 1}: {error}")
                continue
            for figure in reported:
                values[workload, figure, name].append(figures[figure])
    # The disk may not have space for the logs of all rounds.
    for log in logs:
        with contextlib.suppress(subprocess.SubprocessError):
            nodes.quorate("log", "delete", log, "--yes")
    return failed


def summary(values: Values) -> list[Json]:
    """Returns a row for each figure, with the median, the lowest and the highest round of each SDK."""
    rows = []
    for workload, (title, reported) in WORKLOADS.items():
        for figure in reported:
            sdks = {
                name: {"median": statistics.median(found), "lowest": min(found), "highest": max(found)}
                for (*key, name), found in values.items()
                if key == [workload, figure]
            }
            rows.append({"workload": title, "figure": figure, "sdks": sdks})
    return rows


def table(rows: list[Json], names: list[str]) -> str:
    """Returns the summary in Markdown."""

    def cell(found: Json | None) -> str:
        return "-" if found is None else "{median:,.0f} ({lowest:,.0f} to {highest:,.0f})".format(**found)

    lines = [["", *names], ["---", *["--:" for _ in names]]]
    for row in rows:
        title = f"{row['workload']}: {UNITS[row['figure']]}"
        lines.append([title, *[cell(row["sdks"].get(name)) for name in names]])
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def main() -> int:
    """Returns the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="measure everything this many times [default: 3]")
    parser.add_argument("--seconds", type=float, default=3, help="length of each measurement [default: 3]")
    parser.add_argument("--output", choices=["table", "json"], default="table")
    parser.add_argument("--base-port", type=int, default=int(os.environ.get("QUORATE_BASE_PORT", "23700")))
    arguments = parser.parse_args()
    programs = Path(os.environ.get("QUORATE_BIN_DIR", "")).resolve()
    for program in "quorate", "quorate-node", "examples/rates":
        if not (programs / program).exists():
            parser.error(f"QUORATE_BIN_DIR must name a folder with {program}; README.md says how to build it")
    # So that the nodes end, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))

    missing: list[str] = []
    failed: list[str] = []
    values: Values = defaultdict(list)
    with tempfile.TemporaryDirectory(prefix="quorate-rates-") as folder:
        sdks = find_sdks(programs, Path(folder), missing)
        with Nodes(programs, Path(folder), arguments.base_port) as nodes:
            for number in range(arguments.rounds):
                failed += play_round(number, sdks, nodes, arguments.seconds, values)
    rows = summary(values)
    if arguments.output == "json":
        print(json.dumps({"results": rows, "not_measured": missing, "failed": failed}, indent=2, ensure_ascii=False))
    else:
        print(table(rows, [*sdks]))
        print("\n".join(["", *[f"NOT MEASURED: {what}" for what in missing], *[f"FAILED: {what}" for what in failed]]))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
