#!/usr/bin/env python3
"""Plays the scenarios with the SDKs that are given, and checks what is in the logs afterwards. See README.md."""

from __future__ import annotations

import argparse
import os
import shlex
import shutil
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from harness.cluster import Cluster
from harness.play import Sdk, play
from harness.runner import Silent
from harness.scenario import Scenario, load

_HERE = Path(__file__).resolve().parent

# They mostly wait for elections, so several take hardly longer than one.
_CLUSTERS = 4


def main() -> int:
    """Returns the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenarios", nargs="*", help="names of files in scenarios/, without .json [default: all]")
    parser.add_argument(
        "--sdk", action="append", default=[], metavar="NAME=COMMAND", help="an SDK, and its runner; can be repeated"
    )
    parser.add_argument("--self-test", action="store_true", help="show that a careless client is caught")
    arguments = parser.parse_args()
    programs = os.environ.get("QUORATE_BIN_DIR")
    if not programs:
        parser.error("QUORATE_BIN_DIR must name the folder with quorate and quorate-node")
    names = arguments.scenarios or sorted(path.stem for path in (_HERE / "scenarios").glob("*.json"))
    scenarios = [load(_HERE / "scenarios" / f"{name}.json") for name in names]
    tests = [partial(_plays, sdk=_sdk(given), scenario=one) for given in arguments.sdk for one in scenarios]
    if arguments.self_test:
        tests.append(partial(_catches_a_careless_client))
    clusters = min(_CLUSTERS, len(tests))
    # All clusters take their tests from here.
    left = iter(tests)

    def work() -> bool:
        folder = Path(tempfile.mkdtemp(prefix="quorate-conformance-"))
        cluster = Cluster(Path(programs).resolve(), folder)
        good = False
        try:
            cluster.start()
            good = all([test(cluster) for test in left])
        finally:
            cluster.end()
            for data in folder.glob("node?"):
                shutil.rmtree(data)
            if good:
                shutil.rmtree(folder)
            else:
                print(f"    The nodes have written their logs to {folder}", flush=True)
        return good

    with ThreadPoolExecutor() as pool:
        running = [pool.submit(work) for _ in range(clusters)]
        return 0 if all([one.result() for one in running]) else 1


def _sdk(given: str) -> Sdk:
    name, command = given.split("=", 1)
    # The TypeScript client has no gRPC.
    return Sdk(name, shlex.split(command), http=name == "typescript")


def _plays(cluster: Cluster, sdk: Sdk, scenario: Scenario) -> bool:
    began = time.monotonic()
    try:
        problems = play(cluster, sdk, scenario)
    except Silent as silent:
        problems = [str(silent)]
    took = f"{time.monotonic() - began:.1f} s"
    print(f"  {'✗' if problems else '✓'} {sdk.name} {scenario.name} ({took})", flush=True)
    for problem in problems:
        print(f"      {problem}", flush=True)
    return not problems


def _catches_a_careless_client(cluster: Cluster) -> bool:
    """It sends an append again when the answer is lost, without a sequence by which the log could deduplicate it."""
    careless = Sdk("careless", [sys.executable, str(_HERE / "harness" / "careless.py")], http=True)
    problems = play(cluster, careless, load(_HERE / "scenarios" / "appending.json"))
    caught = any("times" in problem for problem in problems)
    print("  ✓ a careless client is caught" if caught else f"  ✗ a careless client was NOT caught: {problems}")
    for problem in problems:
        print(f"      {problem}")
    return caught


if __name__ == "__main__":
    sys.exit(main())
