"""The manual's comparison must report each way in which a copy can be wrong."""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from .libraries import TIME_MS, Adapter, record
from .page import Page
from .trial import Trial

STEP = "--correct-groups kafka.properties"
COMPACTED = {"cleanup.policy": "compact"}
RECENT_MS = int(1000 * time.time()) - TIME_MS
"""The time of all records, so that Kafka's retention keeps them."""


@dataclass(frozen=True)
class Side:
    """A topic in one cluster."""

    records: str = "a=1 b=2 c=3"
    """A key without a value is a tombstone."""
    partitions: int = 1
    settings: Mapping[str, str] = field(default_factory=dict)
    consumed: int = 0
    """The offset of its group, if it has one."""


@dataclass(frozen=True)
class Case:
    source: Side
    target: Side | None
    difference: str | None


CASES = {
    "missing": Case(Side(), None, "the target lacks the topic"),
    "wider": Case(Side(), Side(partitions=3), "1 partitions in the source, 3 in the target"),
    "policy": Case(
        Side(settings=COMPACTED),
        Side(settings={"cleanup.policy": "delete"}),
        "cleanup.policy is compact in the source, delete in the target",
    ),
    "short": Case(Side(), Side("a=1 b=2"), "the target lacks the record at the source's offset 2"),
    "hole": Case(Side(), Side("a=1 c=3 c=3"), "the target lacks the record at the source's offset 1"),
    "longer": Case(Side(), Side("a=1 b=2 c=3 d=4"), "the target doesn't end with the source's last record"),
    "undeleted": Case(
        Side("a=1 a b=2", settings=COMPACTED),
        Side("a=1 b=2", settings=COMPACTED),
        "the target lacks the tombstone at the source's offset 1",
    ),
    "skips": Case(Side(consumed=1), Side(consumed=2), "skips would skip records: its offset is 2, not 1"),
    "repeats": Case(Side(consumed=3), Side(consumed=2), "repeats would repeat records: its offset is 2, not 3"),
    "unmoved": Case(Side(consumed=1), Side(), "unmoved has no offset in the target, and should have 1"),
    "repeated": Case(Side(consumed=2), Side("old=0 a=1 b=2 b=2 c=3", consumed=4), None),
    "cleaned": Case(Side("a=1 b=2 a=3", settings=COMPACTED), Side("b=2 a=3", settings=COMPACTED), None),
}


def check(trial: Trial, page: Page, java: Adapter, target: Mapping[str, object]) -> None:
    """`target` has the fields with which the adapter reaches Quorate."""
    for topic, case in CASES.items():
        create(java, topic, case.source, {})
        if case.target:
            # Like MirrorMaker, this also copies the values that the source has by default.
            settings = {**java.call("settings", topic=topic), **case.target.settings}
            create(java, topic, replace(case.target, settings=settings), target)
    compared = page.attempt(STEP, {"--correct-groups ": "", "orders prices": " ".join(CASES)})
    trial.expect("the exit code after differences", compared.returncode, 1)
    reported = [line.split(": ", 1)[1] for line in compared.stdout.splitlines() if line.startswith("DIFFERENT")]
    trial.expect("the differences", reported, [case.difference for case in CASES.values() if case.difference])

    ends = page.attempt(STEP, {"--correct-groups": "--last 1", "orders prices": "hole repeated cleaned"})
    trial.expect("the exit code if only the ends are compared", ends.returncode, 0)
    mistyped = page.attempt(STEP, {"orders prices": "odrers"})
    trial.expect("the exit code for a topic that the source lacks", mistyped.returncode, 2)


def create(java: Adapter, topic: str, side: Side, cluster: Mapping[str, object]) -> None:
    java.call("create", topic=topic, partitions=side.partitions, settings=side.settings, **cluster)
    pairs = [entry.partition("=") for entry in side.records.split()]
    records = [record(key, value or None, RECENT_MS) for key, _, value in pairs]
    java.call("produce", topic=topic, partition=0, records=records, **cluster)
    if side.consumed:
        java.call("commit", topic=topic, group=topic, offset=side.consumed, **cluster)
