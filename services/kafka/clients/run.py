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
from functools import partial
from pathlib import Path

from suite import (
    connect,
    console,
    exactly_once,
    kcat,
    libraries,
    logins,
    migration,
    own_suites,
    processors,
    reconnects,
    verifiable,
    whole_topic,
)
from suite.processes import Failure
from suite.releases import KAFKA_3, KAFKA_4
from suite.servers import Apache, LaunchError, Quorate, Server
from suite.trial import Trial

SERVERS: dict[str, type[Server]] = {"apache": Apache, "quorate": Quorate}
CHECKS: dict[str, Callable[[Trial], None]] = {
    "kcat": kcat.check,
    **dict.fromkeys([*libraries.ADAPTERS, *libraries.FIXED_VERSIONS], libraries.check),
    "kafkajs-reconnects": partial(reconnects.check, library="kafkajs"),
    "kafka-go-reconnects": partial(reconnects.check, library="kafka-go"),
    "console": console.check,
    "streams": processors.check_streams,
    "flink": processors.check_flink,
    "connect": connect.check,
    "verifiable": partial(verifiable.check, protocol="classic"),
    "verifiable-kip-848": partial(verifiable.check, protocol="consumer"),
    "logins": logins.check,
    "whole-topic": whole_topic.check,
    "exactly-once-streams": partial(exactly_once.check, job=exactly_once.Streams),
    "exactly-once-flink": partial(exactly_once.check, job=exactly_once.Flink),
    "exactly-once-connect": partial(exactly_once.check, job=exactly_once.Connect),
    "migration": partial(migration.check, release=KAFKA_4),
    "migration-3.9": partial(migration.check, release=KAFKA_3),
    **dict.fromkeys(own_suites.SUITES, own_suites.check),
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
    parser.add_argument("--own-suites", action="store_true", help="the libraries' own tests, in a network namespace")
    parser.add_argument("clients", nargs="+", choices=CHECKS)
    arguments = parser.parse_args()
    if any((client in own_suites.SUITES) != arguments.own_suites for client in arguments.clients):
        parser.error("the libraries' own suites need --own-suites, and the other clients can't run with it")
    servers = SERVERS
    if arguments.own_suites:
        own_suites.require_isolation()
        servers = own_suites.SERVERS
    # Unwinds, so that the servers are stopped.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    work = Path(tempfile.mkdtemp(prefix="quorate-kafka-"))
    failed = []
    for name in arguments.against:
        (work / name).mkdir()
        with ExitStack() as cleanup:
            server = servers[name](work / name, cleanup)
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
