"""Streams, Flink and Connect process each record exactly once, although processes are killed in mid-commit.

A tap passes a commit on to the broker, withholds the answer, and kills the job, that gateway, or a group's leader a few
milliseconds later. Quorate is a secured cluster with four groups. The oracle has one broker, so only the job is killed.
"""

from __future__ import annotations

import json
import os
import random
import threading
import time
from abc import ABC, abstractmethod
from collections import Counter
from contextlib import ExitStack
from dataclasses import dataclass, replace

from . import connect
from .processes import Process, run, until
from .processors import upper_case, word_count
from .secured import GROUPS, Secured
from .servers import Launched, Quorate
from .trial import Trial

PARTITIONS = 4
PER_ROUND = 200
LONGEST_DELAY_S = 0.03
"""From a commit's request to the kill. A commit takes about this long, so that the kills hit all of its steps."""


@dataclass(frozen=True)
class Fault:
    """Which processes are killed together."""

    job: bool = False
    gateway: bool = False
    leader: bool = False

    def __str__(self) -> str:
        return " and ".join(name for name, killed in vars(self).items() if killed)


FAULTS = (
    Fault(gateway=True),
    Fault(job=True),
    Fault(leader=True),
    Fault(job=True, gateway=True),
    Fault(gateway=True, leader=True),
    Fault(job=True, gateway=True, leader=True),
)


class Job(ABC):
    """Its input is the numbers from 0, and it has one distinct result for each."""

    process: Process

    def __init__(self, trial: Trial, cleanup: ExitStack) -> None:
        self.trial = trial

    @abstractmethod
    def feed(self, numbers: range) -> None: ...

    @abstractmethod
    def results(self) -> list[str]:
        """The committed output."""

    @abstractmethod
    def result_of(self, number: int) -> str: ...

    def restart(self) -> None:
        self.process.start()

    def produce(self, topic: str, values: list[str]) -> None:
        # With -E, kcat keeps trying while a gateway is down.
        options = ("-P", "-E", "-K", ":", "-t", topic, "-Xenable.idempotence=true")
        self.trial.kcat(*options, stdin="".join(f"{key}:{value}\n" for key, value in enumerate(values)))


class Streams(Job):
    """Counts words, through a repartition topic and a store with a changelog."""

    WORDS = 20

    def __init__(self, trial: Trial, cleanup: ExitStack) -> None:
        super().__init__(trial, cleanup)
        trial.create_topic(f"{trial.name}-lines", PARTITIONS)
        trial.create_topic(f"{trial.name}-counts", PARTITIONS)
        command = word_count(trial, "state", "exactly_once_v2")
        self.process = cleanup.enter_context(Process(trial.folder / "job.log", *command))

    def feed(self, numbers: range) -> None:
        self.produce(f"{self.trial.name}-lines", [f"word{number % self.WORDS}" for number in numbers])

    def results(self) -> list[str]:
        return self.trial.records(f"{self.trial.name}-counts", "%k %s")

    def result_of(self, number: int) -> str:
        return f"word{number % self.WORDS} {number // self.WORDS + 1}"


class Flink(Job):
    """Copies a topic. After a restart, it commits the transactions of its last checkpoint again."""

    def __init__(self, trial: Trial, cleanup: ExitStack) -> None:
        super().__init__(trial, cleanup)
        trial.create_topic(trial.name, PARTITIONS)
        trial.create_topic(f"{trial.name}-upper", PARTITIONS)
        self._checkpoints = trial.folder / "checkpoints"
        self._cleanup = cleanup
        self._start({})

    def _start(self, recovery: dict[str, object]) -> None:
        # Flink's default of an hour is more than Kafka allows.
        client: dict[str, object] = {"transaction.timeout.ms": 600_000}
        flink: dict[str, object] = {
            "execution.checkpointing.dir": self._checkpoints.as_uri(),
            "execution.checkpointing.externalized-checkpoint-retention": "RETAIN_ON_CANCELLATION",
        }
        command = upper_case(self.trial, "EXACTLY_ONCE", client, flink | recovery)
        self.process = self._cleanup.enter_context(Process(self.trial.folder / "job.log", *command))

    def restart(self) -> None:
        latest = max(self._checkpoints.glob("*/chk-*/_metadata"), key=lambda file: file.stat().st_mtime_ns)
        self._start({"execution.state-recovery.path": latest.parent.as_uri()})

    def feed(self, numbers: range) -> None:
        self.produce(self.trial.name, [f"record{number}" for number in numbers])

    def results(self) -> list[str]:
        return self.trial.records(f"{self.trial.name}-upper", "%s")

    def result_of(self, number: int) -> str:
        return f"RECORD{number}"


class Connect(Job):
    """Debezium copies the rows that are inserted into a table. Its position is part of each transaction."""

    def __init__(self, trial: Trial, cleanup: ExitStack) -> None:
        super().__init__(trial, cleanup)
        cleanup.enter_context(connect.postgres(trial.folder / "postgres.log"))
        run(*connect.PSQL, "create table numbers (id int primary key)")
        trial.create_topic(f"{trial.name}.public.numbers", PARTITIONS)
        # By default, a dead worker's tasks wait five minutes for its return.
        worker = {"exactly.once.source.support": "enabled", "scheduled.rebalance.max.delay.ms": 0}
        self.process = cleanup.enter_context(connect.start_worker(trial, worker))
        connector = connect.connector(trial) | {"exactly.once.support": "required"}
        self.process.until("the connector", lambda: connect.rest("/connectors/numbers/config", connector))
        # Debezium repeats an interrupted snapshot, so the rows must come after it.
        streaming = "select 'streaming' from pg_replication_slots where active"
        self.process.until("the end of the snapshot", lambda: "streaming" in run(*connect.PSQL, streaming))

    def feed(self, numbers: range) -> None:
        run(*connect.PSQL, f"insert into numbers select generate_series({numbers[0]}, {numbers[-1]})")

    def results(self) -> list[str]:
        keys = self.trial.records(f"{self.trial.name}.public.numbers", "%k")
        return [f"row {json.loads(key)['id']}" for key in keys]

    def result_of(self, number: int) -> str:
        return f"row {number}"


class Run:
    def __init__(self, trial: Trial, job: Job) -> None:
        self.trial = trial
        self.job = job
        self.fed = 0
        seed = int(os.environ.get("QUORATE_SEED") or random.getrandbits(32))
        print(f"    QUORATE_SEED={seed}")
        self.chance = random.Random(seed)

    def feed(self) -> None:
        self.job.feed(range(self.fed, self.fed + PER_ROUND))
        self.fed += PER_ROUND

    def wait_for_results(self) -> None:
        self.job.process.until(f"{self.fed} results", lambda: len(self.job.results()) >= self.fed)

    def interrupt_commit(self, fault: Fault) -> None:
        cluster = self.trial.server
        delay_s = self.chance.uniform(0, LONGEST_DELAY_S)
        victims: list[Launched] = []
        if fault.leader:
            assert isinstance(cluster, Secured)
            victims.append(cluster.leader(self.chance.randrange(GROUPS)))
        killed = threading.Event()

        def kill(port: int) -> None:
            if fault.gateway:
                assert isinstance(cluster, Secured)
                victims.insert(0, cluster.gateways[port])
            time.sleep(delay_s)
            for victim in victims:
                victim.kill()
            if fault.job:
                self.job.process.kill()
            killed.set()

        cluster.traffic.interruptions.put(kill)
        self.feed()
        until("a commit", killed.is_set)
        print(f"    killed {1000 * delay_s:.0f} ms into a commit: {fault}")
        if fault.job:
            self.job.restart()
        # The remaining processes must finish the work.
        self.wait_for_results()
        for victim in victims:
            victim.start()
        if isinstance(cluster, Secured):
            cluster.wait_for_nodes()
            for gateway in cluster.gateways.values():
                gateway.wait_until_ready()

    def compare(self) -> None:
        expected = Counter(map(self.job.result_of, range(self.fed)))
        results = Counter(self.job.results())
        print(f"    {self.fed} records were processed")
        self.trial.expect("missing results", list(expected - results), [])
        self.trial.expect("repeated or wrong results", list(results - expected), [])


def check(trial: Trial, job: type[Job]) -> None:
    with ExitStack() as cleanup:
        faults = [Fault(job=True)] * 2
        if isinstance(trial.server, Quorate):
            cluster = Secured(trial.folder, cleanup)
            cluster.start_tapped_gateways("read,append,create,trim,configure:team.*")
            # The copy shares the list of failures. Its name begins those of the job's topics.
            trial = replace(trial, name=f"team.{trial.name}", server=cluster)
            faults = list(FAULTS)
        rounds = Run(trial, job(trial, cleanup))
        rounds.feed()
        rounds.wait_for_results()
        for fault in faults:
            rounds.interrupt_commit(fault)
        # A last round shows that the job's state is right too.
        rounds.feed()
        rounds.wait_for_results()
        rounds.compare()
