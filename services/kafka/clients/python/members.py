"""The members of a group in the fault suite, with librdkafka. README.md describes the requests."""

from __future__ import annotations

import json
import os
import sys
import threading
import traceback
from typing import Any

from adapter import Json
from confluent_kafka import Consumer, KafkaException, TopicPartition
from with_confluent import settings

POLL_TIMEOUT_S = 0.2
MAX_POLL_RECORDS = 500


class Member:
    def __init__(self, request: Json) -> None:
        chosen = {
            "client.id": f"member-{request['member']}",
            "group.id": request["group"],
            "group.protocol": request["protocol"],
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "max.poll.interval.ms": 10_000,
            # Shorter than a gateway's longest pause, so that a retry can overtake the first attempt.
            "socket.timeout.ms": 4000,
        }
        self._topic = request["topic"]
        # What the current poll has got.
        self._assigned: list[int] = []
        self._records: list[Json] = []
        self._consumer = Consumer(settings(request) | chosen)
        # Without on_lost, lost partitions go to on_revoke too.
        self._consumer.subscribe([self._topic], on_assign=self._on_assign, on_revoke=self._on_revoke)

    def _on_assign(self, _consumer: object, partitions: list[Any]) -> None:
        self._assigned += [assigned.partition for assigned in partitions]

    def _on_revoke(self, _consumer: object, partitions: list[Any]) -> None:
        """Drops the records that the member may neither process nor commit any more."""
        revoked = {revoked.partition for revoked in partitions}
        self._records = [record for record in self._records if record["partition"] not in revoked]

    def poll(self) -> Json:
        self._assigned = []
        self._records = []
        message = self._consumer.poll(POLL_TIMEOUT_S)
        while message is not None:
            self._receive(message)
            message = self._consumer.poll(0) if len(self._records) < MAX_POLL_RECORDS else None
        return {"assigned": self._assigned, "records": self._records}

    def _receive(self, message: Any) -> None:
        if error := message.error():
            if error.fatal():
                raise KafkaException(error)
            print(f"poll: {error}", file=sys.stderr)
            return
        epoch = message.leader_epoch()
        self._records.append(
            {
                "partition": message.partition(),
                "offset": message.offset(),
                "epoch": -1 if epoch is None else epoch,
                "value": message.value().decode(),
            }
        )

    def commit(self, given: list[Json]) -> Json:
        offsets = [TopicPartition(self._topic, it["partition"], it["offset"], leader_epoch=it["epoch"]) for it in given]
        try:
            committed = self._consumer.commit(offsets=offsets, asynchronous=False)
        except KafkaException as error:
            return {"error": str(error)}
        errors = [str(partition.error) for partition in committed if partition.error]
        return {"error": ", ".join(errors)} if errors else {}

    def leave(self) -> Json:
        try:
            self._consumer.close()
        except KafkaException as error:
            return {"error": str(error)}
        return {}


members: dict[int, Member] = {}
output = threading.Lock()


def perform(request: Json) -> Json:
    member = request["member"]
    match request["do"]:
        case "join":
            members[member] = Member(request)
            return {}
        case "poll":
            return members[member].poll()
        case "commit":
            return members[member].commit(request["offsets"])
        case "leave":
            return members.pop(member).leave()
    raise ValueError(f"there is no step {request['do']}")


def answer(request: Json) -> None:
    try:
        line = json.dumps({"member": request["member"], **perform(request)})
        with output:
            print(line, flush=True)
    except Exception:
        traceback.print_exc()
        os._exit(1)


if __name__ == "__main__":
    for line in sys.stdin:
        threading.Thread(target=answer, args=(json.loads(line),), daemon=True).start()
    # An orderly exit would wait for librdkafka's threads.
    os._exit(0)
