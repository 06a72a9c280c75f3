"""The secured Kafka from which the migration starts, and the application that moves."""

from __future__ import annotations

import base64
import random
import time
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from .libraries import TIME_MS, Adapter, record
from .processes import attempt, run
from .releases import Release
from .servers import PORT, Server, address, secure_listener, start_apache

PARTITIONS = 4
FINISHED, BEHIND = "billing", "billing-audit"
PASSWORDS = {"admin": "secret-of-admin", "billing": "secret-of-billing"}
LARGE_BYTES = 5_000_000
MAX_MESSAGE_BYTES = 6_000_000


@dataclass(frozen=True)
class Application:
    """kcat, with the options for one of the clusters."""

    options: list[str]

    @staticmethod
    def at(bootstrap: str, login: Mapping[str, str]) -> Application:
        settings = ["security.protocol=SASL_SSL", "sasl.mechanism=PLAIN", f"ssl.ca.location={login['ca']}"]
        settings += [f"sasl.username={login['user']}", f"sasl.password={login['password']}"]
        return Application(["-b", bootstrap, *(f"-X{setting}" for setting in settings)])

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

    def write_large(self, topic: str, key: str) -> None:
        """The value is random, so that it stays far above 1 MiB when it is compressed."""
        value = base64.b64encode(random.Random(key).randbytes(LARGE_BYTES // 4 * 3)).decode()
        limit = f"-Xmessage.max.bytes={MAX_MESSAGE_BYTES}"
        run("kcat", *self.options, limit, "-P", "-t", topic, "-K", ":", stdin=f"{key}:{value}\n")

    def consume(self, group: str) -> list[str]:
        """Reads `orders` to its end, and commits."""
        member = ("-G", group, "-Xauto.offset.reset=earliest", "-e", "-q", "-f", "%s\n")
        return sorted(run("kcat", *self.options, *member, "orders").splitlines())


class Source(Server):
    """One broker with Kafka's default retention. Its limit on batches is one that MirrorMaker doesn't copy.

    Only the test's own adapter uses the plaintext listener.
    """

    name = "apache"

    def __init__(self, folder: Path, cleanup: ExitStack, release: Release) -> None:
        super().__init__(folder, cleanup)
        self.address = address(40)
        self.secure_address = address(42)
        self.login = {"ca": str(folder / "broker.pem"), "user": "billing", "password": PASSWORDS["billing"]}
        self.application = Application.at(self.secure_address, self.login)
        settings = secure_listener(folder, PASSWORDS, self.address) + f"message.max.bytes={MAX_MESSAGE_BYTES}\n"
        start_apache(folder, PORT + 40, settings, cleanup, release.broker)

    def fill(self, java: Adapter) -> None:
        """Offsets differ between the clusters, because `orders` has an aborted transaction and markers."""
        an_hour_ago = int(1000 * time.time()) - 3_600_000 - TIME_MS
        java.call("create", topic="orders", partitions=PARTITIONS, settings={"retention.bytes": "1000000000"})
        java.call("create", topic="prices", partitions=1, settings={"cleanup.policy": "compact"})
        java.call("create", topic="drafts", partitions=1, settings={})
        drafts = [record(None, f"draft-{number}", an_hour_ago) for number in range(10)]
        java.call("produce", topic="drafts", records=drafts)
        for end in "abort", "commit":
            java.call("transact", topic="drafts", target="orders", count=len(drafts), end=end)
        headers = [["attempt", str(number)] for number in range(100)]
        unusual = [record(None, "no key", an_hour_ago), record("retried", "many headers", an_hour_ago, *headers)]
        java.call("produce", topic="orders", records=unusual)
        self.application.write_large("orders", "scan")
        self.application.write_large("prices", "catalogue")
        prices = [("tea", "3"), ("milk", "1"), ("tea", "4"), ("milk", None)]
        java.call("produce", topic="prices", records=[record(key, value, an_hour_ago) for key, value in prices])
        self.application.write("early", 1000)
        for group in FINISHED, BEHIND:
            self.application.consume(group)
