"""The releases of Apache Kafka from which a migration is tested."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from .trial import TOOLS, java

CLASSES = {
    "kafka-configs.sh": "org.apache.kafka.tools.ConfigCommand",
    "kafka-console-producer.sh": "org.apache.kafka.tools.ConsoleProducer",
    "kafka-consumer-groups.sh": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "kafka-get-offsets.sh": "org.apache.kafka.tools.GetOffsetShell",
    "kafka-topics.sh": "org.apache.kafka.tools.TopicCommand",
}


@dataclass(frozen=True)
class Release:
    tools: str
    """The profile in pom.xml with its tools."""
    mirror: str
    """The profile with its MirrorMaker."""
    broker: Path | None = None
    """The folder with its broker's jars, unless bench/kafka/kafka.sh has them."""
    classes: Mapping[str, str] = field(default_factory=dict)
    """Those of its tools that differ from `CLASSES`."""

    def scripts(self) -> dict[str, list[str | Path]]:
        """Maven has Kafka's classes, but not the scripts that start them."""
        commands = {script: java(main, jars=self.tools) for script, main in {**CLASSES, **self.classes}.items()}
        commands["connect-mirror-maker.sh"] = java("org.apache.kafka.connect.mirror.MirrorMaker", jars=self.mirror)
        return commands


KAFKA_4 = Release(tools="kafka", mirror="mirror")
KAFKA_3 = Release(
    tools="kafka-3",
    mirror="kafka-3",
    broker=TOOLS / "kafka-3",
    classes={
        "kafka-configs.sh": "kafka.admin.ConfigCommand",
        "kafka-console-producer.sh": "kafka.tools.ConsoleProducer",
    },
)
