"""The same as java/Logins.java, with librdkafka. Its settings are JSON."""

from __future__ import annotations

import json
import signal
import sys
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

POLL_TIMEOUT_S = 0.05
MAX_POLL_RECORDS = 500


class Application:
    def __init__(self, settings: dict[str, object], name: str) -> None:
        self.settings = settings
        self.name = name
        self.sent = 0
        self.read = 0
        self.assignments = 0
        self.producer = Producer({**settings, "enable.idempotence": True})
        self.transactional = Producer({**settings, "transactional.id": name})
        self.copier = self.consumer("in", "consumer")
        self.reader = self.consumer("out", "classic")

    def consumer(self, suffix: str, protocol: str) -> Consumer:
        topic = f"{self.name}.{suffix}"
        group = {"group.id": topic, "group.protocol": protocol}
        consumer = Consumer({**self.settings, **group, "enable.auto.commit": False, "auto.offset.reset": "earliest"})
        consumer.subscribe([topic], on_assign=self.count_assignment)
        return consumer

    def count_assignment(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self.assignments += bool(partitions)

    def run(self, stop: Path) -> None:
        self.transactional.init_transactions()
        while not stop.exists() or self.read < self.sent:
            if not stop.exists():
                self.producer.produce(f"{self.name}.in", str(self.sent), on_delivery=check_delivery)
                self.sent += 1
            self.producer.poll(0)
            self.copy()
            self.check()
        self.producer.flush()
        print(f"done: {self.assignments} assignments", flush=True)
        # The check ends the process, so an exit always means a failure.
        signal.pause()

    def copy(self) -> None:
        if not (values := poll(self.copier)):
            return
        self.transactional.begin_transaction()
        for value in values:
            self.transactional.produce(f"{self.name}.out", value, on_delivery=check_delivery)
        positions = self.copier.position(self.copier.assignment())
        self.transactional.send_offsets_to_transaction(positions, self.copier.consumer_group_metadata())
        self.transactional.commit_transaction()

    def check(self) -> None:
        if not (values := poll(self.reader)):
            return
        for value in values:
            if int(value) != self.read:
                raise ValueError(f"read {value!r} instead of {self.read}")
            self.read += 1
        for partition in self.reader.commit(asynchronous=False):
            if partition.error:
                raise KafkaException(partition.error)
        print(f"read {self.read}", flush=True)


def check_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise KafkaException(error)


def poll(consumer: Consumer) -> list[bytes]:
    messages = consumer.consume(MAX_POLL_RECORDS, POLL_TIMEOUT_S)
    for message in messages:
        check_delivery(message.error(), message)
    return [message.value() for message in messages]


if __name__ == "__main__":
    Application(json.loads(sys.argv[1]), sys.argv[2]).run(Path(sys.argv[3]))
