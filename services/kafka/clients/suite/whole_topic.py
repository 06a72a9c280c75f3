"""Java writes a topic on four groups, Go workers process it while they are killed, and it is deleted and restored."""

from __future__ import annotations

import json
import os
import random
import re
from collections import defaultdict
from contextlib import ExitStack
from typing import Any

from .libraries import Adapter, record
from .processes import Process
from .servers import FourGroups, Quorate
from .trial import TOOLS, Trial

TOPIC = "orders"
"""The hash of this name spreads the partitions over all four groups."""
PARTITIONS = 12
KEYS = [f"käufer-{number}" for number in range(100)]
PER_ROUND = 10
"""The number of records that each key gets in one round."""
KILLS = 10
CURSOR = "billing"


class Workers:
    """Three workers with one cursor name. Their common journal has the records in the order of processing."""

    def __init__(self, trial: Trial, cluster: FourGroups, cleanup: ExitStack) -> None:
        self._journal = trial.folder / "journal"
        self._journal.write_text("")
        command = (TOOLS / "topicworker", TOPIC, CURSOR, self._journal)
        env = {"QUORATE_ENDPOINTS": cluster.endpoints}
        logs = [trial.folder / f"worker{number}.log" for number in range(3)]
        self.processes = [cleanup.enter_context(Process(log, *command, env=env)) for log in logs]

    def journal(self) -> list[str]:
        # The last line may be incomplete.
        return self._journal.read_text(encoding="utf-8", errors="replace").split("\n")[:-1]

    def first_seen(self) -> dict[str, list[int]]:
        """Each key's values, without the repetitions that follow a kill."""
        seen = defaultdict(list)
        for line in dict.fromkeys(self.journal()):
            key, value = line.split()
            seen[key].append(int(value))
        return seen

    def wait_for_records(self, count: int) -> None:
        for process in self.processes:
            process.until(f"{count} processed records", lambda: len(set(self.journal())) >= count)

    def wait_for_even_shares(self, processes: list[Process]) -> None:
        def are_even() -> bool:
            shares = [re.findall(r"\d+", process.output().rpartition("[")[2]) for process in processes]
            covered = sorted(int(partition) for share in shares for partition in share)
            return covered == list(range(PARTITIONS)) and len(set(map(len, shares))) == 1

        processes[0].until(f"even shares among {len(processes)} workers", are_even)
        print(f"    {len(processes)} workers have {PARTITIONS // len(processes)} partitions each")


class Run:
    def __init__(self, trial: Trial, cleanup: ExitStack) -> None:
        self.trial = trial
        self.cleanup = cleanup
        self.cluster = FourGroups(trial.folder, cleanup)
        self.java = cleanup.enter_context(Adapter(Trial(TOPIC, self.cluster, trial.folder), "java"))
        self.per_key = 0
        """Each key has the values from 0 to before this."""

    def describe(self) -> Any:
        return json.loads(self.cluster.command("topic", "describe", TOPIC, "--output", "json"))

    def lag(self) -> list[int]:
        return [group["lag"] for group in self.describe()["consumer_groups"] if group["name"] == CURSOR]

    def write_round(self) -> None:
        values = range(self.per_key, self.per_key + PER_ROUND)
        self.java.call("produce", records=[record(key, str(value), value) for value in values for key in KEYS])
        self.per_key = values.stop

    def read_all(self, group: str) -> list[Any]:
        records = self.java.call("consume", group=group, count=self.per_key * len(KEYS))
        return sorted(records, key=lambda read: (read["partition"], read["offset"]))

    def finish(self, workers: Workers, first_value: int) -> None:
        workers.processes[0].until("a lag of 0", lambda: self.lag() == [0])
        for process in workers.processes:
            process.stop()
        seen = workers.first_seen()
        wrong = {key: seen[key] for key in KEYS if seen[key] != list(range(first_value, self.per_key))}
        self.trial.expect("keys that are incomplete or out of order", wrong, {})
        journal = workers.journal()
        print(f"    {len(set(journal))} records were processed, with {len(journal) - len(set(journal))} repetitions")

    def process_with_kills(self) -> None:
        seed = int(os.environ.get("QUORATE_SEED") or random.getrandbits(32))
        print(f"    {KILLS} kills with QUORATE_SEED={seed}")
        chance = random.Random(seed)
        workers = Workers(self.trial, self.cluster, self.cleanup)
        workers.wait_for_even_shares(workers.processes)
        for kill in range(KILLS):
            self.write_round()
            workers.wait_for_records(self.per_key * len(KEYS) - chance.randrange(PER_ROUND * len(KEYS)))
            victim = chance.choice(workers.processes)
            victim.kill()
            if kill == KILLS // 2:
                workers.wait_for_even_shares([process for process in workers.processes if process is not victim])
            victim.start()
        workers.wait_for_even_shares(workers.processes)
        self.finish(workers, 0)

    def delete_and_restore(self) -> None:
        archive = str(self.trial.folder / "archive")
        before = self.read_all("before")
        committed = self.java.call("committed", group="before")
        self.cluster.command("archive", "run", "--to", archive, "--logs", TOPIC, "--once")
        self.cluster.command("topic", "delete", TOPIC, "--yes")
        left = json.loads(self.cluster.command("log", "list", TOPIC, "--output", "json"))["logs"]
        self.trial.expect("logs after the deletion", left, [])
        self.cluster.command("restore", "--from", archive, "--logs", TOPIC, "--yes")
        restored = self.describe()
        self.trial.expect(
            "restored partitions", [one["state"] for one in restored["partitions"]], ["ready"] * PARTITIONS
        )
        self.trial.expect("restored records", restored["records"], self.per_key * len(KEYS))
        self.trial.expect("Java reads the same records at the same offsets", self.read_all("after") == before, True)
        self.trial.expect("its committed offsets", self.java.call("committed", group="before"), committed)
        self.trial.expect("the workers' lag", self.lag(), [0])


def check(trial: Trial) -> None:
    if not isinstance(trial.server, Quorate):
        print("    it needs Quorate's own SDK and commands")
        return
    with ExitStack() as cleanup:
        run = Run(trial, cleanup)
        run.java.call("create", partitions=PARTITIONS, settings={})
        trial.expect("groups with partitions", [share["group"] for share in run.describe()["spread"]], [0, 1, 2, 3])
        run.process_with_kills()
        run.delete_and_restore()
        # Producers and workers continue where they were.
        run.write_round()
        run.finish(Workers(trial, run.cluster, cleanup), run.per_key - PER_ROUND)
