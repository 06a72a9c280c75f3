"""Follows docs/kafka/migration.md from Apache Kafka into a secured cluster, and back.

The rules, the settings and the commands come from the page. Two groups read `orders`: `billing` finishes before each
cut-over, and `billing-audit` stays behind.
"""

from __future__ import annotations

import json
import re
import time
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

from .libraries import TIME_MS, Adapter, record
from .page import Page
from .processes import Process, attempt, run
from .secured import Secured
from .servers import PORT, ROOT, Quorate, Server, address, start_apache
from .trial import Trial

PAGE = ROOT / "docs/kafka/migration.md"
PARTITIONS = 4
WEEK_MS = "604800000"
FINISHED, BEHIND = "billing", "billing-audit"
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


class Source(Server):
    """One broker with Kafka's default retention."""

    name = "apache"

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        super().__init__(folder, cleanup)
        self.address = address(40)
        start_apache(folder, PORT + 40, "", cleanup)


@dataclass(frozen=True)
class Application:
    """kcat, with the options for one of the clusters."""

    options: list[str]

    def records(self, topic: str) -> list[str]:
        """Everything about the committed records except their offsets, by partition."""
        form = "%p %T %K %k %S %s %h\n"
        lines = attempt("kcat", *self.options, "-C", "-t", topic, "-e", "-q", "-f", form).stdout.splitlines()
        return sorted(lines, key=lambda line: int(line.split()[0]))

    def write(self, name: str, count: int) -> list[str]:
        values = [f"{name}-{number}" for number in range(count)]
        lines = "".join(f"{value}:{value}\n" for value in values)
        run("kcat", *self.options, "-P", "-t", "orders", "-K", ":", stdin=lines)
        return sorted(values)

    def consume(self, group: str) -> list[str]:
        """Reads `orders` to its end, and commits."""
        member = ("-G", group, "-Xauto.offset.reset=earliest", "-e", "-q", "-f", "%s\n")
        return sorted(run("kcat", *self.options, *member, "orders").splitlines())


class Migration:
    def __init__(self, trial: Trial, cleanup: ExitStack) -> None:
        self.trial = trial
        self.source = Source(trial.folder, cleanup)
        self.cluster = Secured(trial.folder, cleanup)
        self.cluster.start_tls_gateway()
        self.java = cleanup.enter_context(Adapter(replace(trial, server=self.source), "java"))
        self.on_kafka = Application(self.source.kcat_options())
        examples = {
            "kafka1:9092": self.source.address,
            "10.0.0.1:9092": self.cluster.secure_address,
            "/etc/quorate": str(self.cluster.home),
        }
        self.page = Page(PAGE, trial.folder, examples, self.cluster.env)

    def fill_kafka(self) -> None:
        """Offsets differ between the clusters, because `orders` has an aborted transaction and markers."""
        an_hour_ago = int(1000 * time.time()) - 3_600_000 - TIME_MS
        self.java.call("create", topic="orders", partitions=PARTITIONS, settings={"retention.bytes": "1000000000"})
        self.java.call("create", topic="prices", partitions=1, settings={"cleanup.policy": "compact"})
        self.java.call("create", topic="drafts", partitions=1, settings={})
        drafts = [record(None, f"draft-{number}", an_hour_ago) for number in range(10)]
        self.java.call("produce", topic="drafts", records=drafts)
        for end in "abort", "commit":
            self.java.call("transact", topic="drafts", target="orders", count=len(drafts), end=end)
        headers = [["attempt", str(number)] for number in range(100)]
        unusual = [record(None, "no key", an_hour_ago), record("retried", "many headers", an_hour_ago, *headers)]
        self.java.call("produce", topic="orders", records=unusual)
        prices = [("tea", "3"), ("milk", "1"), ("tea", "4"), ("milk", None)]
        self.java.call("produce", topic="prices", records=[record(key, value, an_hour_ago) for key, value in prices])
        self.on_kafka.write("early", 1000)
        for group in FINISHED, BEHIND:
            self.on_kafka.consume(group)

    def log_in(self, user: str) -> dict[str, str]:
        token = self.cluster.command("access", "token", user).strip()
        return {"ca": str(self.cluster.home / "ca.pem"), "user": user, "password": token}

    def application(self) -> Application:
        login = self.log_in("billing")
        settings = ["security.protocol=SASL_SSL", "sasl.mechanism=PLAIN", f"ssl.ca.location={login['ca']}"]
        settings += [f"sasl.username={login['user']}", f"sasl.password={login['password']}"]
        return Application(["-b", self.cluster.secure_address, *(f"-X{setting}" for setting in settings)])

    def has_copied_everything(self) -> bool:
        """Step 2 of the cut-over. No partition ends with a transaction."""
        ends = [line.split(":") for line in self.page.run(f"get-offsets.sh --bootstrap-server {address(40)}").split()]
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
            on_quorate = self.application()
            mirror.until("the first records", lambda: on_quorate.records("orders"))
            unread = self.on_kafka.write("during", 1000)
            self.on_kafka.consume(FINISHED)
            mirror.until("the last records", self.has_copied_everything)
            mirror.until("the group's offsets", self.has_no_lag)
            self.expect_no_errors(mirror)
            mirror.stop()
        self.page.run("> ends.txt")

        self.compare_records(on_quorate)
        self.compare_settings()
        new = on_quorate.write("moved", 300)
        self.trial.expect("the finished group continues exactly", on_quorate.consume(FINISHED), new)
        read = on_quorate.consume(BEHIND)
        self.trial.expect("records that the other group skips", sorted({*unread, *new} - set(read)), [])
        print(f"    it repeats {len(read) - len(unread) - len(new)} records")
        return on_quorate

    def compare_records(self, on_quorate: Application) -> None:
        for topic in "orders", "prices":
            original = self.on_kafka.records(topic)
            are_equal = bool(original) and on_quorate.records(topic) == original
            self.trial.expect(f"both clusters have the same {len(original)} records in {topic}", are_equal, True)

    def compare_settings(self) -> None:
        admin = {"address": self.cluster.secure_address, "login": self.log_in("migration")}
        self.java.call("create", topic="later", partitions=1, settings={}, **admin)
        partitions = self.java.call("topics", **admin)
        self.trial.expect("partitions", [partitions["orders"], partitions["prices"]], [PARTITIONS, 1])
        for topic, name, value in (
            ("orders", "retention.bytes", "1000000000"),
            ("orders", "retention.ms", WEEK_MS),
            ("prices", "cleanup.policy", "compact"),
            ("later", "retention.ms", WEEK_MS),
        ):
            self.trial.expect(f"{name} of {topic}", self.java.call("setting", topic=topic, name=name, **admin), value)
        self.trial.expect("a row of the compacted topic", self.cluster.command("get", "prices", "tea"), "4\n")

    def move_back(self, on_quorate: Application) -> None:
        def has_finished() -> bool:
            described = kafka.tool("consumer.group.ConsumerGroupCommand", "--describe", "--group", FINISHED)
            return [row.split()[5] for row in described if row.startswith(f"{FINISHED} orders")] == ["0"] * PARTITIONS

        kafka = replace(self.trial, server=self.source)
        with (self.trial.folder / "back.properties").open("a") as settings:
            settings.write(ONE_REPLICA)
        with self.page.start("connect-mirror-maker.sh back", self.trial.folder / "back.log") as mirror:
            total = len(on_quorate.records("orders"))
            mirror.until("the records in Kafka", lambda: len(self.on_kafka.records("orders")) >= total)
            mirror.until("the group's offsets in Kafka", has_finished)
            self.expect_no_errors(mirror)
            mirror.stop()
        self.compare_records(on_quorate)
        new = self.on_kafka.write("back", 100)
        self.trial.expect("the finished group continues exactly in Kafka", self.on_kafka.consume(FINISHED), new)

    def expect_no_errors(self, mirror: Process) -> None:
        """MirrorMaker only logs it if a topic, a setting or an offset is refused. A stop causes errors too."""
        refusals = re.findall(r"^\S+ (?:ERROR .*|WARN MirrorSourceConnector .*)", mirror.output(), re.MULTILINE)
        self.trial.expect("MirrorMaker's errors", refusals, [])


def check(trial: Trial) -> None:
    if not isinstance(trial.server, Quorate):
        print("    it has an Apache Kafka of its own")
        return
    with ExitStack() as cleanup:
        migration = Migration(trial, cleanup)
        migration.fill_kafka()
        on_quorate = migration.move_in()
        migration.move_back(on_quorate)
        migration.page.run("access revoke")
        trial.expect("commands of the page that didn't run", migration.page.unused, [])
