#!/usr/bin/env python3
"""Plays the scenarios through each way in, and checks what is in the logs afterwards. See README.md."""

from __future__ import annotations

import argparse
import os
import shlex
import shutil
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from harness.cluster import Cluster
from harness.play import COMMAND_LINE, PLAIN_HTTP, Way, play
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
    parser.add_argument("--cli", action="store_true", help="also through the command line")
    parser.add_argument("--http", action="store_true", help="also through plain HTTP")
    parser.add_argument("--kafka", metavar="COMMAND", help="also through Kafka's protocol, with this runner")
    parser.add_argument("--self-test", action="store_true", help="show that a careless client is caught")
    arguments = parser.parse_args()
    programs = os.environ.get("QUORATE_BIN_DIR")
    if not programs:
        parser.error("QUORATE_BIN_DIR must name the folder with quorate and quorate-node")
    names = arguments.scenarios or sorted(path.stem for path in (_HERE / "scenarios").glob("*.json"))
    scenarios = [load(_HERE / "scenarios" / f"{name}.json") for name in names]
    tests = [partial(_plays, way=_sdk(given), scenario=one) for given in arguments.sdk for one in scenarios]
    for way in _other_ways(arguments):
        tests += [partial(_plays, way=way, scenario=one) for one in scenarios if one.every_way]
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


def _sdk(given: str) -> Way:
    name, command = given.split("=", 1)
    # The TypeScript client has no gRPC.
    return Way(name, shlex.split(command), http=name == "typescript")


def _other_ways(arguments: argparse.Namespace) -> list[Way]:
    ways = []
    if arguments.cli:
        ways.append(COMMAND_LINE)
    if arguments.http:
        ways.append(PLAIN_HTTP)
    if arguments.kafka:
        ways.append(Way("kafka", shlex.split(arguments.kafka)))
    return ways


def _plays(cluster: Cluster, way: Way, scenario: Scenario) -> bool:
    began = time.monotonic()
    outcome = play(cluster, way, scenario)
    heading = f"{way.name} {scenario.name} ({time.monotonic() - began:.1f} s)"
    if outcome.problems:
        heading = f"✗ {heading}"
    elif outcome.lacking:
        heading = f"- {heading}: passed {outcome.passed} of {outcome.passed + len(outcome.lacking)} steps"
    else:
        heading = f"✓ {heading}"
    lacking = [f"lacks {reason} ({steps} of the steps)" for reason, steps in Counter(outcome.lacking).items()]
    # One call, so that the lines of other clusters don't get in between.
    print("\n      ".join([f"  {heading}", *outcome.problems, *lacking]) + "\n", end="", flush=True)
    return not outcome.problems


def _catches_a_careless_client(cluster: Cluster) -> bool:
    """It sends an append again when the answer is lost, without a sequence by which the log could deduplicate it."""
    careless = Way("careless", [sys.executable, str(_HERE / "harness" / "careless.py")], http=True)
    problems = play(cluster, careless, load(_HERE / "scenarios" / "appending.json")).problems
    caught = any("times" in problem for problem in problems)
    print("  ✓ a careless client is caught" if caught else f"  ✗ a careless client was NOT caught: {problems}")
    for problem in problems:
        print(f"      {problem}")
    return caught


if __name__ == "__main__":
    sys.exit(main())
