"""The console tools that come with Apache Kafka."""

from __future__ import annotations

import re

from .trial import Trial

TOPIC, GROUP = ("--topic", "console"), ("--group", "console")


def check(trial: Trial) -> None:
    topics(trial)
    produce = ("--reader-property", "parse.key=true")
    # Java's partitioner sends these keys to partition 0.
    trial.tool("ConsoleProducer", *TOPIC, *produce, stdin="a\t1\nb\t2\na\t3\n")
    trial.expect("end offsets", trial.tool("GetOffsetShell", *TOPIC), ["console:0:3", "console:1:0"])
    newest = trial.tool("GetOffsetShell", *TOPIC, "--partitions", "0", "--time", "max-timestamp")
    trial.expect("the highest timestamp is found", [line[:-1] for line in newest], ["console:0:"])
    groups(trial)
    trim = trial.folder / "trim.json"
    trim.write_text('{"version": 1, "partitions": [{"topic": "console", "partition": 0, "offset": 2}]}')
    trial.tool("DeleteRecordsCommand", "--offset-json-file", str(trim))
    starts = trial.tool("GetOffsetShell", *TOPIC, "--time", "earliest")
    trial.expect("start offsets", starts, ["console:0:2", "console:1:0"])
    trial.tool("TopicCommand", "--delete", *TOPIC)
    trial.expect("listed after its deletion", "console" in trial.tool("TopicCommand", "--list"), False)


def topics(trial: Trial) -> None:
    created = trial.tool("TopicCommand", "--create", *TOPIC, "--config", "retention.ms=86400000")
    trial.expect("created", created, ["Created topic console."])
    trial.tool("TopicCommand", "--alter", *TOPIC, "--partitions", "2")
    described = "\n".join(trial.tool("TopicCommand", "--describe", *TOPIC))
    shown = re.findall(r"Partition\w*: \d+|retention.ms=\d+", described)
    trial.expect("described", shown, ["PartitionCount: 2", "retention.ms=86400000", "Partition: 0", "Partition: 1"])
    change = ("--add-config", "max.message.bytes=2000,segment.ms=600000", "--delete-config", "retention.ms")
    trial.tool("ConfigCommand", *TOPIC, "--alter", *change)
    settings = [line.split()[0] for line in trial.tool("ConfigCommand", *TOPIC, "--describe")[1:]]
    trial.expect("settings", sorted(settings), ["max.message.bytes=2000", "segment.ms=600000"])


def groups(trial: Trial) -> None:
    def consume(count: int) -> list[str]:
        return trial.tool("consumer.ConsoleConsumer", *TOPIC, *GROUP, "--from-beginning", "--max-messages", str(count))

    def group(*arguments: str) -> list[str]:
        return trial.tool("consumer.group.ConsumerGroupCommand", *arguments)

    trial.expect("consumed", consume(2), ["1", "2"])
    lag = [line.split()[3:6] for line in group("--describe", *GROUP) if line.startswith("console console 0")]
    trial.expect("offset, end and lag", lag, [["2", "3", "1"]])
    group("--reset-offsets", *GROUP, "--topic", "console:0", "--to-offset", "1", "--execute")
    trial.expect("consumed after a reset", consume(2), ["2", "3"])
    trial.expect("the group is listed", "console" in group("--list"), True)
    group("--delete", *GROUP)
    trial.expect("listed after its deletion", "console" in group("--list"), False)
