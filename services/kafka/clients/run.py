"""Runs Kafka clients against a server, and checks what they observe. check.sh installs them and calls this."""

from __future__ import annotations

import argparse
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from suite import connect, console, kcat, libraries, processors, verifiable, whole_topic
from suite.processes import Failure
from suite.servers import Apache, LaunchError, Quorate, Server
from suite.trial import Trial

SERVERS = {server.name: server for server in (Apache, Quorate)}
CHECKS: dict[str, Callable[[Trial], None]] = {
    "kcat": kcat.check,
    **dict.fromkeys(libraries.ADAPTERS, libraries.check),
    "console": console.check,
    "streams": processors.check_streams,
    "flink": processors.check_flink,
    "connect": connect.check,
    "verifiable": verifiable.check,
    "whole-topic": whole_topic.check,
}


def failures_of(name: str, server: Server) -> list[str]:
    print(f"\n== {name} against {server.name}")
    trial, began = Trial(name, server, server.folder / name), time.monotonic()
    trial.folder.mkdir()
    try:
        CHECKS[name](trial)
    except (Failure, LaunchError) as failure:
        trial.fail(str(failure))
    print(f"    {time.monotonic() - began:.0f} s")
    return [f"{name} against {server.name}: {what}" for what in trial.failures]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--against", action="append", required=True, choices=SERVERS)
    parser.add_argument("clients", nargs="+", choices=CHECKS)
    arguments = parser.parse_args()
    # Unwinds, so that the servers are stopped.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    work = Path(tempfile.mkdtemp(prefix="quorate-kafka-"))
    failed = []
    for name in arguments.against:
        (work / name).mkdir()
        with ExitStack() as cleanup:
            server = SERVERS[name](work / name, cleanup)
            for client in arguments.clients:
                failed += failures_of(client, server)
    if failed:
        # CI may keep only the end of the output.
        print("\nFAILED:", *failed, f"The logs are in {work}", sep="\n")
        return 1
    shutil.rmtree(work)
    print(f"\nPassed against {' and '.join(arguments.against)}: {', '.join(arguments.clients)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
