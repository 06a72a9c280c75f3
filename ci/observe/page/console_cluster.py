"""Real nodes and a gateway on this machine, and a reverse proxy, for the tests of the console."""

import contextlib
import http.client
import json
import os
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import quote

from ports import reserve

sys.path.append(str(Path(__file__).resolve().parents[3] / "local"))
from launcher import Launched, Launcher

CLUSTER_ID = "4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10"
TIMEOUT_S = 120
SECURED = [
    "auth.administrators=root",
    "tls.ca=certs/ca.pem",
    "tls.certificate=certs/node-{id}.pem",
    "tls.key=certs/node-{id}.key",
]


def until(done: Callable[[], bool], otherwise: str) -> None:
    end = time.monotonic() + TIMEOUT_S
    while not done():
        assert time.monotonic() < end, otherwise
        time.sleep(0.05)


class Cluster:
    """A secured cluster has TLS and the administrator `root`, and its gateway requires a token."""

    def __init__(self, folder: Path, nodes: int, secured: bool) -> None:
        self.folder = folder
        self.secured = secured
        self.programs = Path(os.environ["QUORATE_BIN_DIR"]).resolve()
        options = ["--nodes", str(nodes), "--cluster-id", CLUSTER_ID, "--small-files"]
        if secured:
            for setting in SECURED:
                options += ["--set", setting]
        self.launcher = Launcher(self.programs, folder, *options)
        self.port = reserve(1)
        self.url = f"http://127.0.0.1:{self.port}/"
        self.token: str | None = None
        endpoints = ",".join(self.launcher.endpoints)
        self.options = ["--profile", "/dev/null", "--endpoints", endpoints, "--timeout", "60s"]

    def start(self) -> None:
        if self.secured:
            self.quorate("cert", "init", "--cluster-id", CLUSTER_ID)
            for id in self.launcher.nodes:
                self.quorate("cert", "node", str(id), "--address", "127.0.0.1")
            self.quorate("cert", "client", "root")
            self.options += ["--ca", "certs/ca.pem"]
            self.options += ["--certificate", "certs/client-root.pem", "--key", "certs/client-root.key"]
        self.launcher.start_nodes()
        until(lambda: self.run("log", "create", "first").returncode == 0, "the nodes don't start")
        self.quorate("log", "delete", "first", "--yes")
        if self.secured:
            self.token = self.quorate("access", "token", "root").strip()
        required = ["--require-token"] if self.secured else []
        words = [*self.options, "gateway", "--listen", f"127.0.0.1:{self.port}", *required]
        self.gateway = self.launcher.launch("gateway", "quorate", *words)
        self.gateway.wait_until_ready()

    def kill(self, name: str) -> None:
        Launched(self.launcher, name).kill()

    def start_gateway(self) -> None:
        self.gateway.start()
        self.gateway.wait_until_ready()

    def run(self, *arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        command = [str(self.programs / "quorate"), *self.options, *arguments]
        return subprocess.run(command, cwd=self.folder, input=stdin, capture_output=True, text=True, check=False)

    def quorate(self, *arguments: str, stdin: str = "") -> str:
        ran = self.run(*arguments, stdin=stdin)
        assert ran.returncode == 0, f"quorate {' '.join(arguments)}: {ran.stderr}"
        return ran.stdout

    def create(self, *arguments: str) -> None:
        """Creates a table or a topic."""
        until(lambda: self.run(*arguments, "--if-absent").returncode == 0, f"quorate {' '.join(arguments)} fails")

    def call(self, method: str, log: str, rest: str = "", body: object = None) -> Any:
        headers = {"Content-Type": "application/json"}
        if self.token:
            headers["Authorization"] = f"Bearer {self.token}"
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_S)) as connection:
            path = f"/v1/logs/{quote(log, safe='')}{rest}"
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            answer = connection.getresponse()
            text = answer.read()
        assert answer.status < 300, f"{method} {path}: {text!r}"
        return json.loads(text or "null")

    def append(self, log: str, records: list[Any]) -> None:
        """Creates the log if it is missing."""
        self.call("PUT", log)
        self.call("POST", log, "/records?partition=0", records)


@contextlib.contextmanager
def running(nodes: int, secured: bool = False) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(prefix="quorate-console-") as folder:
        cluster = Cluster(Path(folder), nodes, secured)
        try:
            cluster.start()
            yield cluster
        finally:
            cluster.launcher.close()


@contextlib.contextmanager
def proxy(cluster: Cluster, prefix: str, before: Callable[[str], None] = lambda _: None) -> Iterator[str]:
    """Serves the gateway under `prefix` and nothing elsewhere. Yields the console's address.

    `before` is called with the path of each request before that is passed on.
    """

    class Forward(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if not self.path.startswith(f"{prefix}/"):
                self.send_error(404)
                return
            before(self.path)
            # Either side may close a tail.
            with socket.create_connection(("127.0.0.1", cluster.port)) as gateway, contextlib.suppress(ConnectionError):
                headers = "".join(
                    f"{name}: {value}\r\n" for name, value in self.headers.items() if name != "Connection"
                )
                gateway.sendall(
                    f"GET {self.path[len(prefix) :]} HTTP/1.1\r\n{headers}Connection: close\r\n\r\n".encode()
                )
                while piece := gateway.recv(1 << 16):
                    self.wfile.write(piece)

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", reserve(1)), Forward) as server:
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}{prefix}/"
        finally:
            server.shutdown()
