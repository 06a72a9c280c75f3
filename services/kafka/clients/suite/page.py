"""Runs the commands of a page of the manual as a user would, with Kafka's scripts and `sudo` on the path."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Mapping
from pathlib import Path
from subprocess import CompletedProcess

from .processes import Failure, Process, attempt, run
from .releases import Release


class Page:
    """Writes the page's files into `folder`: each `properties` block begins with a comment that names one."""

    def __init__(
        self, path: Path, folder: Path, replacements: Mapping[str, str], env: Mapping[str, str], release: Release
    ) -> None:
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
        _write_scripts(scripts, release)
        self._env = {**env, "PATH": f"{scripts}:{Path(os.environ['QUORATE_BIN_DIR']).resolve()}:{os.environ['PATH']}"}
        # The page's own `java` commands start sooner with these.
        self._env["JDK_JAVA_OPTIONS"] = "-Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1"

    def run(self, part: str) -> str:
        """Runs the only command that contains `part`."""
        return run(*self._shell(self._find(part)), cwd=self._folder, env=self._env)

    def attempt(self, part: str, changes: Mapping[str, str]) -> CompletedProcess[str]:
        """Like `run`, but with some of the command's words replaced, and it may fail."""
        command = self._find(part)
        for words, replacement in changes.items():
            if words not in command:
                raise Failure(f"{command!r} lacks {words!r}")
            command = command.replace(words, replacement)
        return attempt(*self._shell(command), cwd=self._folder, env=self._env)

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


def _write_scripts(folder: Path, release: Release) -> None:
    folder.mkdir()
    for name, command in {**release.scripts(), "sudo": []}.items():
        script = folder / name
        script.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n')
        script.chmod(0o755)
