"""Three nodes on this machine, a gateway, and a proxy in front of each of them."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from itertools import cycle
from pathlib import Path

from .faults import Faults
from .ports import reserve
from .proxy import Proxy
from .scenario import Json

sys.path.append(str(Path(__file__).resolve().parents[3] / "local"))
from launcher import Launched, Launcher

_NODES = (1, 2, 3)
# The limit for things that must happen. It only keeps a broken run from hanging.
_TIMEOUT = 120.0
# The exit code of `quorate lock` if the lock is not free.
_LOCK_TAKEN = 75


class CommandFailed(Exception):
    """A command of the harness has failed."""


class Cluster:
    """Listens on 127.0.0.1 only, on free ports."""

    def __init__(self, programs: Path, folder: Path) -> None:
        self._programs = programs
        self._launcher = Launcher(programs, folder, "--proxied", "--small-files")
        self._servers = list(self._launcher.nodes.values())
        self._paused: Launched | None = None
        self._readers = cycle(self._launcher.endpoints)
        self._before_trim: dict[str, list[str]] = {}
        # Several faults can happen at the same time.
        self._change = threading.RLock()
        self.at_nodes = Faults()
        """What happens to the connections of gRPC clients."""
        self.at_gateway = Faults()
        """What happens to the connections of HTTP clients."""
        advertised = self._launcher.ask("advertised")
        self._proxies = [
            Proxy(_port(proxy), _port(node), self.at_nodes, http2=True)
            for proxy, node in zip(advertised, self._launcher.endpoints, strict=True)
        ]
        self._gateway_port = reserve(3)
        self._proxies.append(Proxy(self._gateway_port + 1, self._gateway_port, self.at_gateway, http2=False))
        self.endpoints = ",".join(advertised)
        """The proxies of the nodes, which the nodes themselves call their addresses."""
        self.gateway = f"http://127.0.0.1:{self._gateway_port + 1}"
        """The proxy of the gateway."""
        self.kafka = f"127.0.0.1:{self._gateway_port + 2}"
        """Where the gateway speaks Kafka's protocol. Faults happen between it and the nodes."""

    def start(self) -> None:
        """Returns when the nodes can do everything."""
        self.heal()
        self.quorate("log", "create", "first")
        # Until each node knows that the others have cursors, too.
        _until(lambda: self._try("cursor", "move", "first", "cursor", "--to", "end"), "the nodes have no cursors")
        options = ("--listen", f"127.0.0.1:{self._gateway_port}", "--kafka", self.kafka, "--endpoints", self.endpoints)
        gateway = self._launcher.launch("gateway", "quorate", "gateway", *options)
        self._servers.append(gateway)
        gateway.wait_until_ready()

    def start_missing(self) -> None:
        """Starts what does not run."""
        with self._change:
            for server in self._servers:
                server.start()

    def heal(self) -> None:
        """Starts the nodes that are down, and returns when all three work."""
        self.start_missing()
        self._launcher.wait_for_nodes()

    def leader(self) -> int:
        """Returns the node that leads."""
        return self._launcher.leader()

    def kill_leader(self, just_before: Callable[[], None]) -> None:
        """Kills the leader. It is down until `heal`."""
        with self._change:
            self.heal()
            process = self._launcher.nodes[self.leader()]
            just_before()
            process.kill()

    def pause_leader(self) -> None:
        """Stops the leader, as if its machine were suspended. What is sent to it waits until `resume`."""
        with self._change:
            self.heal()
            self._paused = self._launcher.nodes[self.leader()]
            self._paused.signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Returns when a paused node works again, and so has read what was sent to it."""
        with self._change:
            if self._paused is not None:
                self._paused.signal(signal.SIGCONT)
                self._paused = None
                self.heal()

    def move_leader(self) -> None:
        """Makes another node the leader."""
        with self._change:
            self.heal()
            before = self.leader()
            after = before % len(_NODES) + 1

            def moved() -> bool:
                # Repeat: on a busy machine, an election may undo it at once.
                self._run("member", "lead", str(after), timeout="5s")
                return self.leader() != before

            _until(moved, f"node {before} still leads")

    def quorate(self, *arguments: str, stdin: str = "") -> str:
        """Runs the command line, bypassing the proxies, and returns what it prints."""
        ran = self._run(*arguments, stdin=stdin)
        if ran.returncode != 0:
            raise CommandFailed(f"quorate {' '.join(arguments)}: {ran.stderr}")
        return ran.stdout

    def hold_lock(self, log: str) -> None:
        """Takes the lock of this name, which must be free. Appends the token to the log now, and a moment later."""
        options = ("--endpoints", ",".join(self._launcher.endpoints), "--timeout", "60s")
        append = 'echo $QUORATE_LOCK_TOKEN | "$@" >/dev/null 2>&1'
        script = ["sh", "-ec", f"{append}; echo held; sleep 1; {append}", "sh", *self._command("append", log, *options)]
        holder = subprocess.Popen(
            self._command("lock", log, "--wait", "0", *options, "--", *script), stdout=subprocess.PIPE
        )
        assert holder.stdout is not None
        assert holder.stdout.readline(), "quorate lock has failed"
        threading.Thread(target=holder.communicate).start()

    def evict_command(self, log: str, lease: str) -> None:
        """Lets a command take the lock of this name and never release it, and then evicts it."""

        def abandon() -> bool:
            # The command ends with its input, so it can't outlive the harness.
            words = self._lock_command(log, "--lease", lease, "--", "sh", "-c", "echo held; exec cat")
            with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
                assert holder.stdout is not None
                holder.stdout.readline()
                holder.kill()
            # On a busy machine, the holder may have lost so short a lease, and released the lock.
            shown = self._run("cursor", "show", f"_locks/{log}", "lock", "--output", "json")
            return shown.returncode == 0 and bool(json.loads(shown.stdout)["state_hex"])

        _until(abandon, "no command gets the lock")
        self.evict_holder(log)

    def evict_holder(self, log: str) -> None:
        """Drops the claim on the lock of this name and keeps its state, as a restore or a failover does."""
        self.quorate("cursor", "move", f"_locks/{log}", "lock", "--to", "oldest")

    def require_taken_lock(self, log: str) -> None:
        """Fails if a command gets the lock of this name at once."""
        words = self._lock_command(log, "--wait", "0", "--", "true")
        ran = subprocess.run(words, capture_output=True, text=True, check=False)
        assert ran.returncode == _LOCK_TAKEN, f"quorate lock has exited with {ran.returncode}: {ran.stderr}"

    def _lock_command(self, log: str, *arguments: str) -> list[str]:
        nodes = ",".join(self._launcher.endpoints)
        return self._command("lock", log, "--endpoints", nodes, "--timeout", "60s", *arguments)

    def _try(self, *arguments: str) -> bool:
        return self._run(*arguments).returncode == 0

    def _run(self, *arguments: str, stdin: str = "", timeout: str = "60s") -> subprocess.CompletedProcess[str]:
        nodes = ",".join(self._launcher.endpoints)
        command = [*self._command(*arguments), "--endpoints", nodes, "--timeout", timeout]
        return subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)

    def _command(self, *arguments: str) -> list[str]:
        return [str(self._programs / "quorate"), "--profile", "/dev/null", *arguments]

    def remember(self, log: str) -> None:
        """Saves the values of a log before it is trimmed, so that `values` still returns all of them."""
        self._before_trim[log] = self.values(log)

    def values(self, log: str) -> list[str]:
        """Returns the values of a log from offset 0 on. A missing log has none."""
        records, saved = self.records(log), self._before_trim.get(log, [])
        trimmed = saved[: records[0]["offset"]] if records else saved
        offsets = range(len(trimmed), len(trimmed) + len(records))
        assert [record["offset"] for record in records] == list(offsets), "the log has gaps"
        return trimmed + [record["value"] for record in records]

    def records(self, log: str) -> list[Json]:
        """Reads a log, from a different node each time."""
        records: list[Json] = []

        def read() -> bool:
            # Bypasses the proxies, and includes everything that was acknowledged.
            node = next(self._readers)
            options = ["--partition", "0", "--output", "json", "--node", node, "--consistency", "linearizable"]
            ran = self._run("read", log, *options)
            records[:] = [json.loads(line) for line in ran.stdout.splitlines()]
            # A node that has just started, or a cluster that elects its leader, can't answer yet.
            return ran.returncode == 0 or "LOG_NOT_FOUND" in ran.stderr

        _until(read, f"{log} can't be read")
        return records

    def end(self) -> None:
        """Stops everything that was started."""
        self._launcher.close()
        for proxy in self._proxies:
            proxy.close()


def _port(address: str) -> int:
    return int(address.rpartition(":")[2])


def _until(done: Callable[[], bool], otherwise: str) -> None:
    end = time.monotonic() + _TIMEOUT
    while not done():
        if time.monotonic() > end:
            raise TimeoutError(otherwise)
        time.sleep(0.02)
