#!/usr/bin/env python3
"""Runs the `console` blocks of the manual against two real clusters: an open one, and a secured one.

The blocks of a page run in order, in one shell, in an empty directory, on a cluster without logs. Each command must
succeed, and print the lines that the page shows below it, where `…` stands for any text. A comment before a block
changes that:

    <!-- given: COMMAND -->    runs first, to create what the page assumes
    <!-- not run: REASON -->   skips the block

QUORATE_BIN_DIR names the programs. The clusters use the 500 ports from QUORATE_BASE_PORT (10000), on loopback.
"""

import argparse
import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "local"))
from launcher import Launcher

ROOT = Path(__file__).resolve().parents[1]
BLOCK = re.compile(r"^((?:<!-- [^\n]* -->\n)*)```console\n(.*?)^```$", re.MULTILINE | re.DOTALL)
# Commands that run until they are stopped.
ENDLESS = re.compile(r"quorate (tail|consume) |curl -N ")
# Commands that would reach beyond the test's directory and clusters.
OUTSIDE = re.compile(
    r"\b(sudo|systemctl|docker|helm|kubectl|cargo|pip)\b|/etc/|/var/|\bci/|cluster/|deploy/|:7\d\d\d\b|\b10\.0\."
)
TIMEOUT_S = 60
# Checked between pages, so that each cluster stops its own processes.
INTERRUPTED = threading.Event()


class Failure(Exception):
    pass


@dataclass
class Command:
    text: str
    line: int
    output: list[str] = field(default_factory=list)


@dataclass
class Page:
    name: str
    commands: list[Command] = field(default_factory=list)
    skipped: list[str] = field(default_factory=list)


def parse(path: Path) -> Page:
    text = path.read_text()
    page = Page(os.path.relpath(path, ROOT))
    blocks = list(BLOCK.finditer(text))
    if len(blocks) != text.count("```console"):
        raise Failure(f"{page.name}: a console block is indented or not closed")
    for block in blocks:
        first = text.count("\n", 0, block.start(2)) + 1
        if reason := re.search(r"<!-- not run: (\S.*) -->", block[1]):
            page.skipped.append(f"{page.name}:{first}: {reason[1]}")
            continue
        if not block[2].startswith("$ "):
            raise Failure(f"{page.name}:{first}: a block must start with `$ `, or be marked as not run")
        page.commands += [Command(given, first) for given in re.findall(r"<!-- given: (.*) -->", block[1])]
        for number, line in enumerate(block[2].splitlines(), first):
            if line.startswith("$ "):
                page.commands.append(Command(re.sub(r"\s+# .*", "", line[2:]), number))
            else:
                page.commands[-1].output.append(line)
    return page


class Cluster:
    """Three nodes, and the environment of a user who administers them."""

    def __init__(self, name: str, home: Path, port: int, programs: Path) -> None:
        self.name, self.home, self.port = name, home, port
        self.gateway, self.kafka = f"127.0.0.1:{port + 9}", f"127.0.0.1:{port + 8}"
        self.env = {"HOME": str(home), "PATH": f"{programs}:{os.environ['PATH']}", "LANG": "C.UTF-8"}
        self.env["QUORATE_ENDPOINTS"] = f"127.0.0.1:{port},{port + 1},{port + 2}"
        self.programs = programs
        self.processes = contextlib.ExitStack()
        home.mkdir()
        (home / ".curlrc").write_text("no-progress-meter\n")

    def run(self, *command: str) -> str:
        done = subprocess.run(command, env=self.env, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
        if done.returncode:
            raise Failure(f"{self.name}: {' '.join(command)}\n{done.stdout}{done.stderr}")
        return done.stdout

    @contextlib.contextmanager
    def spawn(self, log: Path, *command: str) -> Iterator[subprocess.Popen[bytes]]:
        """Runs a command in the log's directory, and finally kills it with its children."""
        with log.open("w") as out:
            process = subprocess.Popen(
                command,
                cwd=log.parent,
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=out,
                start_new_session=True,
            )
        try:
            yield process
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def launcher(self, *options: str) -> Launcher:
        launcher = Launcher(self.programs, self.home, *options, env=self.env)
        self.processes.callback(launcher.close)
        return launcher

    def start_open(self) -> None:
        # An empty profile hides that of a cluster on this machine.
        profile = self.home / "profile.toml"
        profile.touch()
        self.env["QUORATE_PROFILE"] = str(profile)
        self.launcher("--base-port", str(self.port), "--set", "zone=eu-{id}").start_nodes()
        self.wait_for_voters(3)

    def start_secured(self) -> None:
        """The three commands of docs/operating/security.md."""
        first = self.home / "node1"
        self.env["QUORATE_PROFILE"] = str(first / "profile.toml")

        def options(number: int) -> list[str]:
            # Without --dir, root's files would go to /etc and /var.
            port, directory = self.port + number - 1, self.home / f"node{number}"
            return ["--address=127.0.0.1", f"--base-port={port}", f"--dir={directory}", f"--zone=eu-{number}"]

        printed = self.run("quorate-node", "init", *options(1), "--no-start")
        token = re.findall(r"quorate-join\.\S+", printed)[0]
        launcher = self.launcher("--nodes", "0")
        launcher.launch("node1", "quorate-node", "--config", str(first / "node.toml"))
        self.wait_for_voters(1)
        for number in 2, 3:
            launcher.launch(f"node{number}", "quorate-node", "join", token, *options(number))
            self.wait_for_voters(number)

    def wait_for_voters(self, count: int) -> None:
        deadline = time.monotonic() + TIMEOUT_S
        while not INTERRUPTED.is_set():
            try:
                members = self.run("quorate", "member", "list")
                if len(re.findall(" (voter|leader) ", members)) == count:
                    if count == 3:
                        self.run("quorate", "status")
                    return
            except Failure as failure:
                members = str(failure)
            if time.monotonic() > deadline:
                logs = "".join(log.read_text() for log in sorted(self.home.glob("node*.log")))
                raise Failure(f"{self.name}: the cluster has no {count} voters\n{members}\n{logs}")
            time.sleep(0.2)
        raise Failure("interrupted")

    def shell_code(self, page: Page, command: Command) -> str:
        """The command with this cluster's addresses, in a form that returns."""
        text = re.sub(r"(localhost|127\.0\.0\.1):7180", self.gateway, command.text)
        text = text.replace("127.0.0.1:9092", self.kafka)
        text = re.sub(r"10\.0\.\d\.1:7101", f"127.0.0.1:{self.port}", text)
        if OUTSIDE.search(text):
            raise Failure(f"{page.name}:{command.line}: this can't run in a test; mark its block as not run")
        if text.startswith("quorate gateway") and self.name == "secured":
            # The pages' calls have no token.
            text = f"{text.removesuffix('&')} --share-credentials"
        if text.startswith("quorate gateway --kafka"):
            ready = f"until kcat -b {self.kafka} -L -m 1 >/dev/null; do kill -0 $!; sleep 0.1; done"
            return f"{text.removesuffix('&')} &\n{ready}"
        if text.startswith("quorate gateway"):
            ready = f"until curl -so /dev/null {self.gateway}; do kill -0 $!; sleep 0.1; done"
            return f"{text.removesuffix('&')} --listen {self.gateway} &\n{ready}"
        if ENDLESS.match(text):
            return f"timeout --foreground 2 {text} || (($? == 124))"
        return text

    def play(self, page: Page) -> None:
        work = Path(tempfile.mkdtemp(dir=self.home))
        script = ["set -eo pipefail"]
        for index, command in enumerate(page.commands):
            script.append(f"{{\n{self.shell_code(page, command)}\n}} >.{index}.out 2>&1")
        script.append("touch .done")
        # A timeout is reported below, with its command.
        with (
            self.spawn(work / ".shell", "bash", "-c", "\n".join(script)) as shell,
            contextlib.suppress(subprocess.TimeoutExpired),
        ):
            shell.wait(TIMEOUT_S)
        outputs = [out.read_text() for i in range(len(page.commands)) if (out := work / f".{i}.out").exists()]

        def failure(command: Command, problem: str) -> Failure:
            return Failure(f"{page.name}:{command.line}, {self.name} cluster: `{command.text}` {problem}")

        if not (work / ".done").exists():
            last = max(len(outputs) - 1, 0)
            printed = "".join(outputs[last:]) + (work / ".shell").read_text()
            raise failure(page.commands[last], f"failed or timed out:\n{printed}")
        for command, output in zip(page.commands, outputs, strict=True):
            if '"retryable":' in output:  # curl exits with 0 whatever the gateway answers
                raise failure(command, f"was refused:\n{output}")
            for line in command.output:
                if not re.search(f"^{re.escape(line).replace('…', '.*')}$", output, re.MULTILINE):
                    raise failure(command, f"did not print `{line}`:\n{output}")

    def delete_logs(self) -> None:
        logs = json.loads(self.run("quorate", "log", "list", "--output", "json"))["logs"]
        # A schedule sorts after its log, and has to be deleted first.
        for log in reversed(logs):
            name = log["name"]
            if not name.startswith("_quorate/"):
                self.run("quorate", "log", "delete", name, "--yes")

    def play_all(self, pages: list[Page]) -> list[str]:
        """Returns the failures."""
        failures = []
        with self.processes:
            if self.name == "secured":
                self.start_secured()
            else:
                self.start_open()
            for page in pages:
                try:
                    self.play(page)
                except Failure as failure:
                    failures.append(str(failure))
                self.delete_logs()
                self.wait_for_voters(3)
        return failures


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pages", nargs="*", type=Path, help="default: README.md and all of docs/")
    paths = parser.parse_args().pages or [ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md"))]
    programs = Path(os.environ.get("QUORATE_BIN_DIR", ROOT / "target/quick")).resolve()
    if not all((programs / program).exists() for program in ("quorate", "quorate-node")):
        parser.error(f"{programs} lacks quorate or quorate-node; set QUORATE_BIN_DIR")
    port = int(os.environ.get("QUORATE_BASE_PORT", "10000"))

    pages = [parse(path) for path in paths]
    for skipped in (skipped for page in pages for skipped in page.skipped):
        print("not run:", skipped)
    pages = [page for page in pages if page.commands]
    if not pages:
        raise Failure("there is no command to run")
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda *_: INTERRUPTED.set())
    with tempfile.TemporaryDirectory(prefix="quorate-manual-") as work, ThreadPoolExecutor() as pool:
        ports = {"open": port, "secured": port + 250}
        clusters = [Cluster(name, Path(work, name), first, programs) for name, first in ports.items()]
        results = pool.map(lambda cluster: cluster.play_all(pages), clusters)
        failures = [failure for result in results for failure in result]
    for failure in failures:
        print("FAILED:", failure, file=sys.stderr)
    count = sum(len(page.commands) for page in pages)
    print(f"{count} commands of {len(pages)} pages, on an open and a secured cluster: {len(failures)} failed")
    return 1 if failures else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Failure as error:
        sys.exit(f"FAILED: {error}")
