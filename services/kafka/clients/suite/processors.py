"""Kafka Streams and Flink. Their jobs are in java/."""

from __future__ import annotations

from pathlib import Path

from .libraries import Adapter
from .processes import Process
from .servers import Quorate
from .trial import Trial, java


def word_count(trial: Trial, disk: str, guarantee: str) -> list[str | Path]:
    """The command of the Streams job. `disk` names its state directory."""
    own = {"application.id": trial.name, "state.dir": trial.folder / disk, "processing.guarantee": guarantee}
    return java("WordCount", trial.properties(disk, trial.server.java_settings() | own))


def upper_case(trial: Trial, guarantee: str, client: dict[str, object], flink: dict[str, object]) -> list[str | Path]:
    """The command of the Flink job, with further settings for Kafka's clients and for Flink."""
    local: dict[str, object] = {
        "rest.bind-address": "127.0.0.1",
        "jobmanager.bind-host": "127.0.0.1",
        "taskmanager.bind-host": "127.0.0.1",
        "io.tmp.dirs": trial.folder,
        "restart-strategy.type": "none",
    }
    client_file = trial.properties("client", trial.server.java_settings() | client)
    flink_file = trial.properties("flink", local | flink)
    return java("UpperCase", trial.name, guarantee, client_file, flink_file, jars="flink")


def check_streams(trial: Trial) -> None:
    def count(disk: str, text: str) -> dict[str, int]:
        """Runs the job with a new state directory until it has counted `text`. Returns all counts."""
        words = len(trial.records("streams-counts", "%o")) + len(text.split())
        trial.kcat("-P", "-t", "streams-lines", stdin=text)
        with Process(trial.folder / f"{disk}.log", *word_count(trial, disk, "at_least_once")) as job:
            job.until("the counts", lambda: len(trial.records("streams-counts", "%o")) >= words)
            job.stop()
        return {word: int(number) for word, number in map(str.split, trial.records("streams-counts", "%k %s"))}

    trial.create_topic("streams-lines", 2)
    trial.create_topic("streams-counts", 1)
    trial.expect("counted", count("first", "to be or\nnot to be\n"), {"to": 2, "be": 2, "or": 1, "not": 1})
    trial.expect("restored", count("second", "to see\n"), {"to": 3, "be": 2, "or": 1, "not": 1, "see": 1})
    if isinstance(trial.server, Quorate):
        changelog = "streams-totals-changelog"
        for partition, log in enumerate((changelog, f"{changelog}/1")):
            end = trial.kcat("-Q", "-t", f"{changelog}:{partition}:-1")[0].split()[-1]
            trial.server.command("log", "trim", log, "--before", end)
        trial.expect("the changelog's keys", sorted(trial.records(changelog, "%k")), ["be", "not", "or", "see", "to"])
        counts = count("third", "to be or not\n")
        trial.expect("restored from a trimmed log", counts, {"to": 4, "be": 3, "or": 2, "not": 2, "see": 1})


def check_flink(trial: Trial) -> None:
    def copy(values: list[str], total: int) -> list[str]:
        """Runs the job until it has committed `total` records, and kills it. Returns its output."""
        trial.kcat("-P", "-t", "flink", "-K", ":", stdin="".join(f"{value}:{value}\n" for value in values))
        command = upper_case(trial, "AT_LEAST_ONCE", {}, {})
        with Process(trial.folder / "job.log", *command) as job:
            job.until("a checkpoint", lambda: sum(library.call("committed").values()) == total)
        return sorted(trial.records("flink-upper", "%s"))

    with Adapter(trial, "java") as library:
        library.call("create", partitions=2, settings={})
        library.call("create", topic="flink-upper", partitions=2, settings={})
        trial.expect("copied", copy(["a", "b", "c", "d"], 4), ["A", "B", "C", "D"])
        trial.expect("resumed", copy(["e", "f"], 6), ["A", "B", "C", "D", "E", "F"])
