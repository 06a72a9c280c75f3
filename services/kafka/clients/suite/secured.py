"""A cluster as users install it."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from .processes import attempt, run, until
from .servers import PORT, Launched, Launcher, Server, address

NODES = (1, 2, 3)
GROUPS = 4


class Secured(Server):
    """Three nodes from `init` and `join`, with TLS, principals and four groups. It starts without gateways."""

    name = "quorate"

    def __init__(self, folder: Path, cleanup: ExitStack, settings: Sequence[str] = ()) -> None:
        super().__init__(folder, cleanup)
        self._settings = settings
        self.programs = Path(os.environ["QUORATE_BIN_DIR"])
        self.home = folder / "node1"
        """The folder with the certificate authority, and the administrator's profile."""
        self.env = {"HOME": str(folder), "QUORATE_PROFILE": str(self.home / "profile.toml")}
        self._launcher = Launcher(self.programs, folder, "--nodes", "0", env=self.env)
        cleanup.callback(self._launcher.close)
        self.nodes: dict[int, Launched] = {}
        self.gateways: dict[int, Launched] = {}
        """By their ports."""

        printed = self._add_node(1, "init", "--groups", str(GROUPS))
        token = re.findall(r"quorate-join\.\S+", printed)[0]
        for node in NODES[1:]:
            self._add_node(node, "join", token)
        # The profile names only the first node, which can be down.
        self.env["QUORATE_ENDPOINTS"] = ",".join(address(node - 1) for node in NODES)

    def _add_node(self, node: int, *command: str) -> str:
        home = self.folder / f"node{node}"
        where = ("--address", "127.0.0.1", "--base-port", str(PORT + node - 1), "--dir", str(home))
        printed = run(self.programs / "quorate-node", *command, *where, "--no-start", env=self.env)
        settings = (f"listen.http={address(9 + node)}", "log.segment_mb=16", "disk.reserve_mb=0", *self._settings)
        options = ("--config", str(home / "node.toml"), *(f"--set={setting}" for setting in settings))
        self.nodes[node] = self._launcher.launch(f"node{node}", "quorate-node", *options)
        self.wait_for_nodes()
        return printed

    def wait_for_nodes(self) -> None:
        def are_ready() -> bool:
            members = attempt(self.programs / "quorate", "member", "list", env=self.env).stdout
            all_vote = len(re.findall(" (voter|leader) ", members)) == GROUPS * len(self.nodes)
            return all_vote and attempt(self.programs / "quorate", "status", env=self.env).returncode == 0

        until(f"{len(self.nodes)} voters in each group (see {self.folder})", are_ready)

    def _gateway_options(self) -> list[str]:
        """Creates the gateways' principal, and returns the options that all of them have."""
        own = "read,append,create,fence,trim,configure,delete:_kafka/*"
        self.command("access", "add", "kafka", "--allow", own, "--allow", "delegate")
        self.command("cert", "client", "kafka", "--address", "127.0.0.1", "--dir", str(self.home))
        credentials = ["--certificate", f"{self.home}/client-kafka.pem", "--tls-key", f"{self.home}/client-kafka.key"]
        return [
            "--profile",
            self.env["QUORATE_PROFILE"],
            *credentials,
            "--endpoints",
            self.env["QUORATE_ENDPOINTS"],
            "--require-token",
        ]

    def _start_gateway(self, offset: int, *options: str, program: str = "quorate") -> None:
        name = f"gateway{len(self.gateways) + 1}"
        gateway = self._launcher.launch(name, program, "gateway", "--kafka", address(offset), *options)
        gateway.wait_until_ready()
        self.gateways[PORT + offset] = gateway

    def start_tls_gateway(self) -> None:
        """Starts one gateway at `secure_address`."""
        tls = ("--kafka-certificate", f"{self.home}/client-kafka.pem", "--kafka-key", f"{self.home}/client-kafka.key")
        self._start_gateway(24, *self._gateway_options(), *tls)
        self.secure_address = address(24)

    def start_tapped_gateways(self, *rules: str) -> None:
        """Starts two gateways with transactions at `address`, for one principal with these rules.

        Its clients use SASL without TLS, which gateways allow on loopback, so that the taps can read the requests.
        The first gateway is from the folder KAFKA_GATEWAY_PROGRAMS, if that is set.
        """
        self.command("access", "add", "app", *(f"--allow={rule}" for rule in rules))
        self.sasl = {"user": "app", "password": self.command("access", "token", "app").strip()}
        options = self._gateway_options()
        taps = {offset: self._tap(offset + 10, offset) for offset in (24, 25)}
        folders = (Path(os.environ.get("KAFKA_GATEWAY_PROGRAMS", self.programs)), self.programs)
        for (offset, tap), folder in zip(taps.items(), folders, strict=True):
            program = str(folder.resolve() / "quorate")
            print(f"    a gateway of {run(program, '--version').strip()}")
            self._start_gateway(offset, *options, "--advertise", tap, "--kafka-transactions", program=program)
        self.address = ",".join(taps.values())

    def start_gateways_with_token(self, token: Path) -> str:
        """Starts two gateways with transactions at `address`, and an HTTP gateway, whose URL it returns.

        Their own credential is this file, and their callers need tokens. They have no TLS, which loopback allows.
        """
        options = ["--endpoints", self.env["QUORATE_ENDPOINTS"], "--token-file", str(token), "--require-token"]
        options += ["--profile", os.devnull, "--ca", str(self.home / "ca.pem")]
        for offset in (24, 25):
            self._start_gateway(offset, *options, "--kafka-transactions")
        self.address = f"{address(24)},{address(25)}"
        self._launcher.launch("http", "quorate", "gateway", "--listen", address(26), *options).wait_until_ready()
        return f"http://{address(26)}"

    def leader(self, group: int) -> Launched:
        self.wait_for_nodes()
        leaders = json.loads(self.command("leaders", "--output", "json"))["leaders"]
        return next(self.nodes[leader["node"]] for leader in leaders if leader["group"] == group)

    def command(self, *arguments: str) -> str:
        """Runs `quorate` as the administrator."""
        return run(self.programs / "quorate", "--timeout", "60s", *arguments, env=self.env)
