"""A transactional client of the fault suite, with librdkafka. README.md describes the commands."""

from __future__ import annotations

import json
import os
import sys
from functools import partial
from pathlib import Path
from typing import Any

from adapter import Json
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from with_confluent import settings

POLL_TIMEOUT_S = 0.5
MAX_POLL_RECORDS = 16
COMMIT_ATTEMPT_S = 2


def connection() -> Json:
    request: Json = {"address": os.environ["KAFKA_BROKERS"]}
    if authority := os.environ.get("KAFKA_CA"):
        token = Path(os.environ["KAFKA_TOKEN_FILE"]).read_text().strip()
        request["login"] = {"ca": authority, "user": os.environ["KAFKA_USER"], "password": token}
    return settings(request) | {"reconnect.backoff.max.ms": 1000}


class Member:
    """A member of a group, and the input of its current transaction."""

    def __init__(self, command: Json) -> None:
        chosen = {
            "group.id": command["group"],
            "group.protocol": command["protocol"],
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "max.poll.interval.ms": 10_000,
            "socket.timeout.ms": 4000,
        }
        if command["protocol"] == "classic":
            chosen |= {"session.timeout.ms": 6000, "heartbeat.interval.ms": 500}
        self._topic = command["log"]
        self._inputs: list[Json] = []
        # The generation in which the input was read. With it, the group refuses the offsets of a replaced member.
        self.metadata: Any = None
        self._consumer = Consumer(connection() | chosen)
        self._consumer.subscribe([self._topic], on_revoke=self._on_revoke)

    def _on_revoke(self, _consumer: object, partitions: list[Any]) -> None:
        revoked = {revoked.partition for revoked in partitions}
        self._inputs = [record for record in self._inputs if record["partition"] not in revoked]

    def poll(self) -> list[Json]:
        self._inputs = []
        message: Any = self._consumer.poll(POLL_TIMEOUT_S)
        while message is not None:
            if error := message.error():
                raise KafkaException(error)
            self._inputs.append({"partition": message.partition(), "offset": message.offset()})
            self.metadata = self._consumer.consumer_group_metadata()
            message = self._consumer.poll(0) if len(self._inputs) < MAX_POLL_RECORDS else None
        return self._inputs

    def next_offsets(self) -> list[Any]:
        last = {record["partition"]: record["offset"] for record in self._inputs}
        return [TopicPartition(self._topic, partition, offset + 1) for partition, offset in last.items()]

    def rewind(self) -> None:
        first = {record["partition"]: record["offset"] for record in reversed(self._inputs)}
        for partition, offset in first.items():
            self._consumer.seek(TopicPartition(self._topic, partition, offset))

    def leave(self) -> None:
        self._consumer.close()


class Session:
    """Each public method is a command."""

    def __init__(self) -> None:
        self._member: Member | None = None
        # The error and the offset of each record of the last `send`, by its position.
        self._reports: dict[int, tuple[Any, int | None]] = {}

    def open(self, command: Json) -> None:
        chosen = {
            "transactional.id": command["id"],
            "transaction.timeout.ms": command["timeout_ms"],
            "batch.num.messages": command.get("batch_records", 1),
            "linger.ms": command.get("linger_ms", 0),
            "max.in.flight": 5,
        }
        self._producer = Producer(connection() | chosen)
        self._producer.init_transactions()
        if "group" in command:
            self._member = Member(command)

    def poll(self, _command: Json) -> list[Json]:
        assert self._member, "only a member of a group polls"
        return self._member.poll()

    def begin(self, _command: Json) -> None:
        self._producer.begin_transaction()

    def send(self, command: Json) -> None:
        self._reports = {}
        for position, (log, value) in enumerate(zip(command["logs"], command["records"], strict=True)):
            topic, _, partition = log.partition("/")
            report = partial(self._on_delivery, position)
            self._producer.produce(topic, value, partition=int(partition or 0), on_delivery=report)

    def _on_delivery(self, position: int, error: Any, message: Any) -> None:
        self._reports[position] = (error, message.offset())

    def stage(self, command: Json) -> list[int]:
        self.begin(command)
        self.send(command)
        self._producer.flush()
        offsets = []
        for _, (error, offset) in sorted(self._reports.items()):
            if error:
                raise KafkaException(error)
            offsets.append(-1 if offset is None else offset)
        return offsets

    def end(self, command: Json) -> bool:
        member = self._member
        if not command["commit"]:
            self._producer.abort_transaction()
            if member:
                member.rewind()
            return False
        if member:
            self._producer.send_offsets_to_transaction(member.next_offsets(), member.metadata)
        self._commit()
        return True

    def _commit(self) -> None:
        """Retries in short attempts, because a call that waits for batches can miss the transaction's failure."""
        while True:
            try:
                self._producer.commit_transaction(COMMIT_ATTEMPT_S)
                return
            except KafkaException as error:
                if not error.args[0].retriable():
                    raise

    def leave(self, _command: Json) -> None:
        if self._member:
            self._member.leave()


def execute(session: Session, command: Json) -> object:
    try:
        return getattr(session, command["do"])(command)
    except SystemError as error:
        # The binding still runs delivery callbacks after a fatal error, and each of them wraps that error.
        cause: BaseException | None = error
        while isinstance(cause, SystemError):
            cause = cause.__cause__
        if isinstance(cause, KafkaException):
            raise cause from None
        raise


def serve(session: Session) -> None:
    for line in sys.stdin:
        command = json.loads(line)
        try:
            answer = {"ok": execute(session, command)}
        except KafkaException as error:
            print(f"{command['do']}: {error}", file=sys.stderr)
            answer = {"error": {"kind": str(error), "code": error.args[0].code()}}
        print(json.dumps(answer), flush=True)
    # An orderly exit would wait for librdkafka's threads.
    os._exit(0)


if __name__ == "__main__":
    serve(Session())
