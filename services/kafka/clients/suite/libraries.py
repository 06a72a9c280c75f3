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
from .tap import CODECS, CONSUMER_GROUP_HEARTBEAT, JOIN_GROUP, OFFSET_COMMIT, OFFSET_FETCH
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

PARTIAL_ADAPTERS: dict[str, list[str | Path]] = {"kafka-go": [TOOLS / "segmentio"]}
"""These take only the steps of reconnects.py."""

FIXED_VERSIONS = {
    "sarama-2.8": ("sarama", "2.8.0"),
    "sarama-3.6": ("sarama", "3.6.0"),
    "kafka-python-2.8": ("kafka-python", "2.8.0"),
}
"""Libraries that are told the broker's version, and send its requests without asking what is offered."""
WITH_KIP_848 = ("franz-go", "confluent-kafka", "java")

INVALID_PRODUCER_EPOCH, PRODUCER_FENCED = 47, 90
MESSAGE_TOO_LARGE, TOPIC_ALREADY_EXISTS, TRANSACTIONAL_ID_AUTHORIZATION_FAILED = 10, 36, 53
TIME_MS = 1_700_000_000_000


class Adapter:
    def __init__(self, trial: Trial, name: str) -> None:
        self._log = trial.folder / "adapter.log"
        self._defaults = {"address": trial.server.address, "topic": trial.name, "group": trial.name}
        if name in FIXED_VERSIONS:
            name, self._defaults["version"] = FIXED_VERSIONS[name]
        with self._log.open("wb") as log:
            self._child = subprocess.Popen(
                (ADAPTERS | PARTIAL_ADAPTERS)[name],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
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
        transact(trial, library, "classic")
        if trial.name in WITH_KIP_848:
            change_protocol(trial, library)
            transact(trial, library, "consumer")
        if isinstance(trial.server, Quorate):
            refuse_transaction(trial, library)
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
        trial.server.traffic.batches.clear()
        trial.expect(f"offsets, {codec}", library.call("produce", partition=0, codec=codec, records=records), offsets)
        trial.expect("on the wire", trial.server.traffic.batches, {f"{codec}, idempotent"})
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


def change_protocol(trial: Trial, library: Adapter) -> None:
    """The empty group continues at its offsets with the protocol of KIP-848, and then with the classic one again."""
    for protocol, request in ("consumer", CONSUMER_GROUP_HEARTBEAT), ("classic", JOIN_GROUP):
        library.call("produce", partition=1, records=[record("protocol", protocol)])
        trial.server.traffic.requests.clear()
        trial.server.traffic.versions.clear()
        consumed = library.call("consume", count=1, protocol=protocol)
        trial.expect(f"resumed with group.protocol={protocol}", [r["value"] for r in consumed], [protocol])
        sent = trial.server.traffic.requests & {CONSUMER_GROUP_HEARTBEAT, JOIN_GROUP}
        trial.expect("the key of the request that joined", sent, {request})
        if trial.name == "java" and protocol == "consumer":
            by_id = {(OFFSET_COMMIT, 10), (OFFSET_FETCH, 10)}
            trial.expect("the requests for offsets with topic ids", trial.server.traffic.versions & by_id, by_id)


def transact(trial: Trial, library: Adapter, protocol: str) -> None:
    """Three transactions copy the same records, and commit their offset. Only the last one may take effect."""
    name = f"{trial.name}-{protocol}"
    target = f"{name}-copy"
    values = ["a", "b", "c"]
    for topic in name, target:
        library.call("create", topic=topic, partitions=1, settings={})
    library.call("produce", topic=name, partition=0, records=[record(None, value) for value in values])
    copy = {"topic": name, "group": name, "target": target, "count": len(values), "protocol": protocol}

    library.call("transact", end="abort", **copy)
    fenced = library.answer("transact", end="fence", **copy)
    trial.expect(f"the fenced producer's commit ({protocol})", "fenced" if is_fenced(fenced) else fenced, "fenced")
    trial.expect("offsets before a commit", library.call("committed", topic=name, group=name), {})
    library.call("transact", end="commit", **copy)
    # Kafka answers a commit before it is visible.
    committed = until("the offsets", lambda: library.call("committed", topic=name, group=name))
    trial.expect("offsets after it", committed, {"0": len(values)})
    copies = until("the records", lambda: trial.records(target, "%k %s"))
    trial.expect("committed records", copies, [f"commit {value}" for value in values])
    if isinstance(trial.server, Quorate):
        everything = trial.records(target, "%o %k", "-Xisolation.level=read_uncommitted")
        trial.expect("all records, with their offsets", everything, ["0 commit", "1 commit", "2 commit"])


def is_fenced(answer: dict[str, Any]) -> bool:
    # librdkafka has a code of its own for both errors.
    librdkafka_fenced = -144
    return answer.get("code") in (INVALID_PRODUCER_EPOCH, PRODUCER_FENCED, librdkafka_fenced)


def refuse_transaction(trial: Trial, library: Adapter) -> None:
    """The secured gateway runs without --kafka-transactions."""
    name = f"secure.{trial.name}"
    secure = {"address": trial.server.secure_address, "login": trial.server.login, "topic": name, "target": name}
    answer = library.answer("transact", group=f"{name}-refused", count=1, end="commit", **secure)
    if trial.name == "kafkajs":  # It hides the code.
        trial.expect("a refused transaction", answer.get("error"), "Failed to find group coordinator")
    else:
        trial.expect("a refused transaction", answer.get("code", answer), TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
    if trial.name == "confluent-kafka":  # The others don't show the gateway's message.
        trial.expect("it names the option", "--kafka-transactions" in answer.get("error", ""), True)


def administer(trial: Trial, library: Adapter) -> None:
    trial.expect("the group is listed", trial.name in library.call("groups"), True)
    # A broker may learn of another one's change a moment later.
    library.call("grow", partitions=3)
    until("a third partition", lambda: library.call("topics")[trial.name] == 3)
    library.call("delete")
    until("the topic's deletion", lambda: trial.name not in library.call("topics"))
