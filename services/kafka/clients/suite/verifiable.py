"""Kafka's VerifiableProducer and two VerifiableConsumers, while gateways and leaders are killed and paused.

The oracle has one broker, so it runs without faults.
"""

from __future__ import annotations

import json
import signal
import time
from collections.abc import Callable
from typing import Any

from .processes import Process
from .servers import Launched, Quorate
from .trial import Trial, java

# Longer than a gateway's lease, and than an election.
PAUSE_S = 8


def events(process: Process, name: str) -> list[Any]:
    lines = process.output().split("\n")[:-1]
    return [json.loads(line) for line in lines if line.startswith("{") and f'"name":"{name}"' in line]


def records(process: Process, name: str) -> set[tuple[int, int, int]]:
    return {(event["partition"], event["offset"], int(event["value"])) for event in events(process, name)}


def check(trial: Trial, protocol: str) -> None:
    def start(name: str, tool: str, *options: str) -> Process:
        where = ("--bootstrap-server", trial.server.address, "--topic", trial.name)
        return Process(trial.folder / f"{name}.log", *java(f"org.apache.kafka.tools.{tool}", *where, *options))

    trial.create_topic(trial.name, 4)
    settings = trial.folder / "producer.properties"
    # The tool turns retries off. Small batches spread the records over the partitions.
    settings.write_text("enable.idempotence=true\nretries=2147483647\nbatch.size=200\n")
    group = ("--group-id", trial.name, "--group-protocol", protocol, "--verbose")
    with (
        start("consumer1", "VerifiableConsumer", *group) as first,
        start("consumer2", "VerifiableConsumer", *group) as second,
        start("producer", "VerifiableProducer", "--throughput", "100", "--command-config", str(settings)) as producer,
    ):

        def consumed() -> set[tuple[int, int, int]]:
            return records(first, "record_data") | records(second, "record_data")

        def progress() -> None:
            """Returns when each partition has delivered a record that was sent after this call."""
            sent = max((value for _, _, value in records(producer, "producer_send_success")), default=0)
            producer.until("progress", lambda: len({p for p, _, value in consumed() if value > sent + 100}) == 4)

        for consumer in first, second:
            consumer.until("its first records", lambda: events(consumer, "record_data"))  # noqa: B023
        progress()
        if isinstance(trial.server, Quorate):
            inject_faults(trial.server, progress)
        producer.stop()
        acknowledged = records(producer, "producer_send_success")
        first.until("the last records", lambda: consumed() >= acknowledged)

        log = sorted(tuple(map(int, line.split())) for line in trial.records(trial.name, "%p %o %s"))
        print(f"    {len(acknowledged)} records were acknowledged")
        trial.expect("failed sends", events(producer, "producer_send_error"), [])
        trial.expect("acknowledged but not in the log, or the reverse", acknowledged ^ set(log), set())
        trial.expect("duplicates", len(log) - len({value for _, _, value in log}), 0)
        trial.expect("in order", log == sorted(log, key=lambda record: (record[0], record[2])), True)
        trial.expect("consumed but not in the log", consumed() - set(log), set())


def inject_faults(server: Quorate, progress: Callable[[], None]) -> None:
    def kill(process: Launched) -> None:
        process.kill()
        progress()
        process.start()

    def pause(process: Launched) -> None:
        process.signal(signal.SIGSTOP)
        time.sleep(PAUSE_S)
        process.signal(signal.SIGCONT)
        progress()

    # One of the two is the group's coordinator.
    for gateway in server.gateways:
        pause(gateway)
        kill(gateway)
        server.wait_for_gateway(gateway)
        progress()
    pause(server.leader())
    kill(server.leader())
    server.wait_for_nodes()
    progress()
