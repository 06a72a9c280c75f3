"""Runs the commands of a page of the manual as a user would, with Kafka's scripts and `sudo` on the path."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Mapping
from pathlib import Path

from .processes import Failure, Process, run
from .trial import java

TOOLS = {
    "kafka-configs.sh": "ConfigCommand",
    "kafka-console-producer.sh": "ConsoleProducer",
    "kafka-consumer-groups.sh": "consumer.group.ConsumerGroupCommand",
    "kafka-get-offsets.sh": "GetOffsetShell",
    "kafka-topics.sh": "TopicCommand",
}


class Page:
    """Writes the page's files into `folder`: each `properties` block begins with a comment that names one."""

    def __init__(self, path: Path, folder: Path, replacements: Mapping[str, str], env: Mapping[str, str]) -> None:
        text = path.read_text()
        for example, actual in replacements.items():
            text = text.replace(example, actual)
        for name, content in re.findall(r"^```properties\n# (\S+)\n(.*?)^```", text, re.MULTILINE | re.DOTALL):
            (folder / name).write_text(content)
        self.commands: list[str] = re.findall(r"^\$ (.*)", text, re.MULTILINE)
        self.unused = list(self.commands)
        """The commands that haven't run yet."""
        self._folder = folder
        scripts = folder / "scripts"
        _write_scripts(scripts)
        self._env = {**env, "PATH": f"{scripts}:{Path(os.environ['QUORATE_BIN_DIR']).resolve()}:{os.environ['PATH']}"}

    def run(self, part: str) -> str:
        """Runs the only command that contains `part`."""
        return run(*self._shell(self._find(part)), cwd=self._folder, env=self._env)

    def start(self, part: str, log: Path) -> Process:
        """Runs all remaining commands before the one with `part`, and starts that one in the background."""
        command = self._find(part)
        for earlier in self.unused[: self.unused.index(command)]:
            self.run(earlier)
        self.unused.remove(command)
        return Process(log, "bash", "-c", f"exec {command.removesuffix('&')}", cwd=self._folder, env=self._env)

    def _find(self, part: str) -> str:
        found = [command for command in self.commands if part in command]
        if len(found) != 1:
            raise Failure(f"the page has {len(found)} commands with {part!r}")
        return found[0]

    def _shell(self, command: str) -> list[str]:
        if command in self.unused:
            self.unused.remove(command)
        return ["bash", "-o", "pipefail", "-c", command]


def _write_scripts(folder: Path) -> None:
    """Maven has Kafka's classes, but not the scripts that start them."""
    commands = {script: java(f"org.apache.kafka.tools.{tool}") for script, tool in TOOLS.items()}
    commands["connect-mirror-maker.sh"] = java("org.apache.kafka.connect.mirror.MirrorMaker", jars="mirror")
    commands["sudo"] = []
    folder.mkdir()
    for name, command in commands.items():
        script = folder / name
        script.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n')
        script.chmod(0o755)
