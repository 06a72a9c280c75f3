"""One client's run against one server."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from .processes import attempt, run
from .servers import ROOT, Server

HERE = Path(__file__).resolve().parents[1]
TOOLS = Path(os.environ.get("KAFKA_CLIENTS_DIR", ROOT / "target/peers/kafka-clients"))
"""Where check.sh installs the clients."""


def java(main: str, *arguments: str | Path, jars: str = "kafka") -> list[str | Path]:
    """The command for a small JVM that starts quickly."""
    options = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Djava.net.preferIPv4Stack=true"]
    options.append(f"-Dlog4j2.configurationFile={ROOT}/bench/kafka/log4j2.properties")
    return ["java", *options, "-cp", f"{TOOLS}/classes:{TOOLS}/{jars}/*", main, *arguments]


@dataclass
class Trial:
    name: str
    """The client's name, which its topics and groups begin with."""
    server: Server
    folder: Path
    failures: list[str] = field(default_factory=list)

    def expect(self, what: str, observed: object, expected: object) -> None:
        """Prints an observation. A mismatch fails the trial, but later steps still run."""
        if observed == expected:
            shown = repr(observed)
            print(f"    {what}: {shown if len(shown) <= 100 else shown[:100] + '…'}")
        else:
            self.fail(f"{what}: {observed!r}\n    expected: {expected!r}")

    def fail(self, what: str) -> None:
        self.failures.append(what)
        print(f"  ✗ {what}")

    def kcat(self, *arguments: str, stdin: str = "") -> list[str]:
        return run("kcat", *self.server.kcat_options(), "-q", *arguments, stdin=stdin).splitlines()

    def records(self, topic: str, form: str, *more: str) -> list[str]:
        """All records of a topic in kcat's format `form`, or none if the topic doesn't exist yet."""
        options = ("-C", "-t", topic, "-e", "-q", "-Z", "-f", form + "\n", "-X", "fetch.wait.max.ms=10")
        return attempt("kcat", *self.server.kcat_options(), *options, *more).stdout.splitlines()

    def tool(self, name: str, *arguments: str, stdin: str = "") -> list[str]:
        """Runs one of Kafka's console tools, and returns its lines without their padding."""
        output = run(
            *java(f"org.apache.kafka.tools.{name}", "--bootstrap-server", self.server.address, *arguments), stdin=stdin
        )
        return [" ".join(line.split()) for line in output.splitlines() if line.strip()]

    def create_topic(self, topic: str, partitions: int) -> None:
        client = ("--command-config", str(self.properties("admin", self.server.java_settings())))
        self.tool("TopicCommand", *client, "--create", "--topic", topic, "--partitions", str(partitions))

    def properties(self, name: str, settings: Mapping[str, object]) -> Path:
        """Writes settings for a Java program, and returns the file."""
        file = self.folder / f"{name}.properties"
        file.write_text("".join(f"{setting}={value}\n" for setting, value in settings.items()))
        return file
