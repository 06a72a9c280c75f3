"""The steps that every client library takes. An adapter performs them with its library: see README.md."""

from __future__ import annotations

import json
import select
import subprocess
import sys
from pathlib import Path
from typing import Any

from .processes import TIMEOUT_S, Failure, until
from .servers import Quorate
from .tap import CODECS
from .trial import HERE, TOOLS, Trial, java

ADAPTERS: dict[str, list[str | Path]] = {
    "franz-go": [TOOLS / "franz"],
    "sarama": [TOOLS / "sarama"],
    "confluent-kafka": ["env", f"PYTHONPATH={TOOLS}/python", sys.executable, HERE / "python/with_confluent.py"],
    "kafka-python": ["env", f"PYTHONPATH={TOOLS}/python", sys.executable, HERE / "python/with_kafka_python.py"],
    "aiokafka": ["env", f"PYTHONPATH={TOOLS}/python", sys.executable, HERE / "python/with_aiokafka.py"],
    "kafkajs": ["env", f"NODE_PATH={TOOLS}/node/node_modules", "node", HERE / "node/adapter.cjs"],
    "java": java("Adapter"),
}

MESSAGE_TOO_LARGE, TOPIC_ALREADY_EXISTS, TRANSACTIONAL_ID_AUTHORIZATION_FAILED = 10, 36, 53
TIME_MS = 1_700_000_000_000


class Adapter:
    def __init__(self, trial: Trial, name: str) -> None:
        self._log = trial.folder / "adapter.log"
        self._defaults = {"address": trial.server.address, "topic": trial.name, "group": trial.name}
        with self._log.open("wb") as log:
            self._child = subprocess.Popen(
                ADAPTERS[name], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True
            )

    def answer(self, do: str, **arguments: object) -> Any:
        """Returns `result`, or `error` and Kafka's `code` if the library names one."""
        assert self._child.stdin
        assert self._child.stdout
        print(json.dumps({"do": do, **self._defaults, **arguments}), file=self._child.stdin, flush=True)
        ready = select.select([self._child.stdout], [], [], TIMEOUT_S)[0]
        if not ready or not (line := self._child.stdout.readline()):
            raise Failure(f"no answer to {do}\n{self._log.read_text()[-3000:]}")
        return json.loads(line)

    def call(self, do: str, **arguments: object) -> Any:
        answer = self.answer(do, **arguments)
        if "error" in answer:
            raise Failure(f"{do}: {answer['error']}\n{self._log.read_text()[-3000:]}")
        return answer.get("result")

    def __enter__(self) -> Adapter:
        return self

    def __exit__(self, *_: object) -> None:
        self._child.kill()
        self._child.communicate()


def record(key: str | None, value: str | None, time_ms: int = 0, *headers: list[str]) -> dict[str, object]:
    return {"key": key, "value": value, "timestamp": TIME_MS + time_ms, "headers": list(headers)}


def check(trial: Trial) -> None:
    with Adapter(trial, trial.name) as library:
        create(trial, library)
        partitions = produce(trial, library)
        consume(trial, library, partitions)
        log_in(trial, library)
        transact(trial, library)
        administer(trial, library)


def create(trial: Trial, library: Adapter) -> None:
    topic = {"partitions": 2, "settings": {"max.message.bytes": "100000"}}
    library.call("create", **topic)
    trial.expect("creating it again", library.answer("create", **topic).get("code"), TOPIC_ALREADY_EXISTS)
    trial.expect("its setting", library.call("setting", name="max.message.bytes"), "100000")


def produce(trial: Trial, library: Adapter) -> list[list[dict[str, object]]]:
    """Returns the records of both partitions."""
    first: list[dict[str, object]] = []
    for codec in CODECS[:2] if trial.name == "kafkajs" else CODECS:
        offsets = list(range(len(first), len(first) + 10))
        records = [record(f"{codec}-{offset}", codec * 200, 1000 * offset) for offset in offsets]
        trial.server.batches.clear()
        trial.expect(f"offsets, {codec}", library.call("produce", partition=0, codec=codec, records=records), offsets)
        trial.expect("on the wire", trial.server.batches, {f"{codec}, idempotent"})
        first += records
    second = [
        record(None, "no key"),
        record("null", None),
        record("empty", ""),
        record("headers", "grüße", 0, ["b", "2"], ["b", "1"], ["a", ""]),
    ]
    trial.expect("offsets, default settings", library.call("produce", partition=1, records=second), [0, 1, 2, 3])
    large = library.answer("produce", partition=1, codec="none", records=[record("large", "x" * 200_000)])
    trial.expect("a record over max.message.bytes", large.get("code", large), MESSAGE_TOO_LARGE)
    trial.expect("the offset at a time", library.call("offset_at", timestamp=TIME_MS + 12_500), 13)
    return [first, second]


def consume(trial: Trial, library: Adapter, partitions: list[list[dict[str, object]]]) -> None:
    ends = [len(records) for records in partitions]
    consumed = library.call("consume", count=sum(ends))
    for partition, records in enumerate(partitions):
        expected = [{"partition": partition, "offset": offset, **fields} for offset, fields in enumerate(records)]
        trial.expect(f"partition {partition}", [r for r in consumed if r["partition"] == partition], expected)
    trial.expect("committed", library.call("committed"), {"0": ends[0], "1": ends[1]})
    later = record("later", "after the commit")
    library.call("produce", partition=0, records=[later])
    trial.expect("resumed", library.call("consume", count=1), [{"partition": 0, "offset": ends[0], **later}])


def log_in(trial: Trial, library: Adapter) -> None:
    name = f"secure.{trial.name}"
    secure = {"address": trial.server.secure_address, "login": trial.server.login, "topic": name, "group": name}
    library.call("create", partitions=1, settings={}, **secure)
    library.call("produce", partition=0, records=[record("k", "over TLS")], **secure)
    trial.expect("SASL over TLS", [r["value"] for r in library.call("consume", count=1, **secure)], ["over TLS"])


def transact(trial: Trial, library: Adapter) -> None:
    answer = library.answer("transact")
    if not isinstance(trial.server, Quorate):
        trial.expect("a transaction's error", answer.get("error"), None)
    elif trial.name == "kafkajs":  # It hides the code.
        trial.expect("a transaction's error", answer.get("error"), "Failed to find group coordinator")
    else:
        trial.expect("a transaction's error", answer.get("code", answer), TRANSACTIONAL_ID_AUTHORIZATION_FAILED)


def administer(trial: Trial, library: Adapter) -> None:
    trial.expect("the group is listed", trial.name in library.call("groups"), True)
    # A broker may learn of another one's change a moment later.
    library.call("grow", partitions=3)
    until("a third partition", lambda: library.call("topics")[trial.name] == 3)
    library.call("delete")
    until("the topic's deletion", lambda: trial.name not in library.call("topics"))
