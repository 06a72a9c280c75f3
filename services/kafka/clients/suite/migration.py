"""Follows docs/kafka/migration.md from a secured Apache Kafka into a secured cluster, and back.

The rules, the settings and the commands come from the page. Two groups read `orders`: `billing` finishes before each
cut-over, and `billing-audit` stays behind.
"""

from __future__ import annotations

import json
import re
import shutil
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

from . import migration_differences
from .libraries import Adapter
from .migration_source import BEHIND, FINISHED, MAX_MESSAGE_BYTES, PARTITIONS, PASSWORDS, Application, Source
from .page import Page
from .processes import Process, attempt
from .releases import Release
from .secured import Secured
from .servers import ROOT, Quorate
from .trial import TOOLS, Trial

PAGE = ROOT / "docs/kafka/migration.md"
COMPARISON = ROOT / "deploy/kafka/CompareClusters.java"
WEEK_MS = "604800000"
ONE_REPLICA = "".join(
    f"{topic}replication.factor = 1\n"
    for topic in (
        "",
        "checkpoints.topic.",
        "heartbeats.topic.",
        "offset-syncs.topic.",
        "offset.storage.",
        "config.storage.",
        "status.storage.",
    )
)
"""MirrorMaker's defaults need three brokers, and this Kafka has one."""


class Migration:
    def __init__(self, trial: Trial, cleanup: ExitStack, release: Release) -> None:
        self.trial = trial
        self.source = Source(trial.folder, cleanup, release)
        self.cluster = Secured(trial.folder, cleanup)
        self.cluster.start_tls_gateway()
        self.java = cleanup.enter_context(Adapter(replace(trial, server=self.source), "java"))
        self.on_kafka = self.source.application
        examples = {
            "kafka1:9092": self.source.secure_address,
            "kafka-ca.pem": self.source.login["ca"],
            "PASSWORD": PASSWORDS["admin"],
            "/opt/kafka/libs": str(TOOLS / release.tools),
            "10.0.0.1:9092": self.cluster.secure_address,
            "/etc/quorate": str(self.cluster.home),
        }
        self.page = Page(PAGE, trial.folder, examples, self.cluster.env, release)
        shutil.copy(COMPARISON, trial.folder)

    def log_in(self, user: str) -> dict[str, str]:
        token = self.cluster.command("access", "token", user).strip()
        return {"ca": str(self.cluster.home / "ca.pem"), "user": user, "password": token}

    def as_migration(self) -> dict[str, object]:
        """The fields with which the adapter reaches Quorate."""
        return {"address": self.cluster.secure_address, "login": self.log_in("migration")}

    def has_copied_everything(self) -> bool:
        """Step 2 of the cut-over. No partition ends with a transaction."""
        printed = self.page.run(f"get-offsets.sh --bootstrap-server {self.source.secure_address}")
        ends = [line.split(":") for line in printed.split()]
        last = {(topic, int(partition)): int(end) - 1 for topic, partition, end in ends}
        copied = {}
        for row in self.page.run("quorate scan").splitlines():
            *_, key, value = row.split("\t")
            _, partition = json.loads(key)
            copied[partition["topic"], partition["partition"]] = json.loads(value)["offset"]
        return copied == last

    def has_no_lag(self) -> bool:
        """Step 3 of the cut-over."""
        rows = re.findall(rf"^{FINISHED} +orders +\d+ +\d+ +\d+ +(\d+)", self.page.run("--describe"), re.MULTILINE)
        return rows == ["0"] * PARTITIONS

    def move_in(self) -> Application:
        """Returns the application, which then runs on Quorate."""
        with self.page.start("connect-mirror-maker.sh forward", self.trial.folder / "forward.log") as mirror:
            on_quorate = Application.at(self.cluster.secure_address, self.log_in("billing"))
            for topic in "orders", "prices":
                mirror.until(f"the first records of {topic}", partial(on_quorate.records, topic))
            self.compare("--settings-only")
            unread = self.on_kafka.write("during", 1000)
            self.on_kafka.consume(FINISHED)
            mirror.until("the last records", self.has_copied_everything)
            mirror.until("the group's offsets", self.has_no_lag)
            self.expect_no_errors(mirror)
            mirror.stop()
        self.page.run("> ends.txt")

        self.compare(migration_differences.STEP)
        self.compare_records(on_quorate)
        self.compare_settings()
        new = on_quorate.write("moved", 300)
        self.trial.expect("the finished group continues exactly", on_quorate.consume(FINISHED), new)
        self.trial.expect("so does the other group", on_quorate.consume(BEHIND), sorted(unread + new))
        return on_quorate

    def compare(self, part: str) -> None:
        """Runs one of the page's comparisons, which must succeed."""
        self.trial.expect(f"the comparison with {part}", self.page.run(part).splitlines()[-1], "No differences.")

    def compare_records(self, on_quorate: Application) -> None:
        """This and `compare_settings` don't rely on the page's comparison."""
        for topic in "orders", "prices":
            original = self.on_kafka.records(topic)
            are_equal = bool(original) and on_quorate.records(topic) == original
            self.trial.expect(f"both clusters have the same {len(original)} records in {topic}", are_equal, True)

    def compare_settings(self) -> None:
        admin = self.as_migration()
        self.java.call("create", topic="later", partitions=1, settings={}, **admin)
        partitions = self.java.call("topics", **admin)
        self.trial.expect("partitions", [partitions["orders"], partitions["prices"]], [PARTITIONS, 1])
        for topic, name, value in (
            ("orders", "retention.bytes", "1000000000"),
            ("orders", "retention.ms", WEEK_MS),
            ("orders", "max.message.bytes", str(MAX_MESSAGE_BYTES)),
            ("prices", "cleanup.policy", "compact"),
            ("later", "retention.ms", WEEK_MS),
        ):
            self.trial.expect(f"{name} of {topic}", self.java.call("setting", topic=topic, name=name, **admin), value)
        self.trial.expect("a row of the compacted topic", self.cluster.command("get", "prices", "tea"), "4\n")

    def expect_no_automatic_creation(self) -> None:
        migration = Application.at(self.cluster.secure_address, self.log_in("migration"))
        sent = attempt("kcat", *migration.options, "-P", "-t", "absent", "-Xmessage.timeout.ms=2000", stdin="lost\n")
        topics = self.java.call("topics", **self.as_migration())
        self.trial.expect("a record creates a missing topic", sent.returncode == 0 or "absent" in topics, False)

    def move_back(self, on_quorate: Application) -> None:
        def has_finished() -> bool:
            described = kafka.tool("consumer.group.ConsumerGroupCommand", "--describe", "--group", FINISHED)
            return [row.split()[5] for row in described if row.startswith(f"{FINISHED} orders")] == ["0"] * PARTITIONS

        kafka = replace(self.trial, server=self.source)
        on_quorate.write_large("orders", "later-scan")
        on_quorate.consume(FINISHED)
        with (self.trial.folder / "back.properties").open("a") as settings:
            settings.write(ONE_REPLICA)
        with self.page.start("connect-mirror-maker.sh back", self.trial.folder / "back.log") as mirror:
            total = len(on_quorate.records("orders"))
            mirror.until("the records in Kafka", lambda: len(self.on_kafka.records("orders")) >= total)
            mirror.until("the group's offsets in Kafka", has_finished)
            self.expect_no_errors(mirror)
            mirror.stop()
        self.compare("--correct-groups quorate.properties")
        self.compare_records(on_quorate)
        new = self.on_kafka.write("back", 100)
        self.trial.expect("the finished group continues exactly in Kafka", self.on_kafka.consume(FINISHED), new)

    def expect_no_errors(self, mirror: Process) -> None:
        """MirrorMaker only logs it if a topic, a setting or an offset is refused. A stop causes errors too."""
        entries = re.split(r"^\d\d:\d\d:\S+ ", mirror.output(), flags=re.MULTILINE)
        logged = [entry for entry in entries if entry.startswith(("ERROR ", "WARN MirrorSourceConnector "))]
        # MirrorMaker restarts its tasks in a rebalance, and a task can then find its own client closed.
        refusals = [entry.splitlines()[0] for entry in logged if "AdminClient is closing" not in entry]
        self.trial.expect("MirrorMaker's errors", refusals, [])


def check(trial: Trial, release: Release) -> None:
    if not isinstance(trial.server, Quorate):
        print("    it has an Apache Kafka of its own")
        return
    with ExitStack() as cleanup:
        migration = Migration(trial, cleanup, release)
        migration.source.fill(migration.java)
        on_quorate = migration.move_in()
        migration.expect_no_automatic_creation()
        migration_differences.check(trial, migration.page, migration.java, migration.as_migration())
        migration.move_back(on_quorate)
        migration.page.run("--delete-config")
        migration.page.run("access revoke")
        trial.expect("commands of the page that didn't run", migration.page.unused, [])
