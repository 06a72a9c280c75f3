"""Real nodes and a gateway on this machine, and a reverse proxy, for the tests of the console."""

import contextlib
import http.client
import json
import os
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import quote

from ports import reserve

CLUSTER_ID = "4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10"
TIMEOUT_S = 120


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
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.ports = {id: {use: reserve(1) for use in ["client", "peer", "http"]} for id in range(1, nodes + 1)}
        self.port = reserve(1)
        self.url = f"http://127.0.0.1:{self.port}/"
        self.token: str | None = None
        endpoints = ",".join(f"127.0.0.1:{ports['client']}" for ports in self.ports.values())
        self.options = ["--profile", "/dev/null", "--endpoints", endpoints, "--timeout", "60s"]

    def start(self) -> None:
        if self.secured:
            self.quorate("cert", "init", "--cluster-id", CLUSTER_ID)
            for id in self.ports:
                self.quorate("cert", "node", str(id), "--address", "127.0.0.1")
            self.quorate("cert", "client", "root")
            self.options += ["--ca", "certs/ca.pem"]
            self.options += ["--certificate", "certs/client-root.pem", "--key", "certs/client-root.key"]
        for id in self.ports:
            (self.folder / f"node{id}.toml").write_text(self.settings(id))
            self.spawn(f"node{id}", "quorate-node", "--config", f"node{id}.toml")
        until(lambda: self.run("log", "create", "first").returncode == 0, "the nodes don't start")
        # Cursors need a format level that a new cluster takes a moment to reach.
        until(lambda: self.run("cursor", "move", "first", "c", "--to", "end").returncode == 0, "there are no cursors")
        self.quorate("log", "delete", "first", "--yes")
        if self.secured:
            self.token = self.quorate("access", "token", "root").strip()
        self.start_gateway()

    def settings(self, id: int) -> str:
        lines = [f'cluster_id = "{CLUSTER_ID}"', f"node_id = {id}", f'data_dir = "{self.folder}/node{id}"']
        lines += ["[log]", "segment_mb = 16", "[disk]", "reserve_mb = 0", "[listen]"]
        lines += [f'{use} = "127.0.0.1:{port}"' for use, port in self.ports[id].items()]
        if self.secured:
            certs = self.folder / "certs"
            lines += ['plaintext = "forbid"', "[auth]", 'administrators = ["root"]', "[tls]", f'ca = "{certs}/ca.pem"']
            lines += [f'certificate = "{certs}/node-{id}.pem"', f'key = "{certs}/node-{id}.key"']
        for other, ports in self.ports.items():
            lines += [
                "[[nodes]]",
                f"id = {other}",
                *(f'{use} = "127.0.0.1:{ports[use]}"' for use in ["client", "peer"]),
            ]
        return "\n".join(lines) + "\n"

    def spawn(self, name: str, program: str, *arguments: str) -> None:
        with (self.folder / f"{name}.log").open("ab") as log:
            command = [str(self.programs / program), *arguments]
            self.processes[name] = subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=log)

    def kill(self, name: str) -> None:
        process = self.processes.pop(name)
        process.kill()
        process.wait()

    def start_gateway(self) -> None:
        required = ["--require-token"] if self.secured else []
        self.spawn("gateway", "quorate", *self.options, "gateway", "--listen", f"127.0.0.1:{self.port}", *required)

        def listens() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.port)) == 0

        until(listens, "the gateway doesn't start")

    def run(self, *arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        command = [str(self.programs / "quorate"), *self.options, *arguments]
        return subprocess.run(command, cwd=self.folder, input=stdin, capture_output=True, text=True, check=False)

    def quorate(self, *arguments: str, stdin: str = "") -> str:
        ran = self.run(*arguments, stdin=stdin)
        assert ran.returncode == 0, f"quorate {' '.join(arguments)}: {ran.stderr}"
        return ran.stdout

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
        self.call("POST", log, "/records", records)


@contextlib.contextmanager
def running(nodes: int, secured: bool = False) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(prefix="quorate-console-") as folder:
        cluster = Cluster(Path(folder), nodes, secured)
        try:
            cluster.start()
            yield cluster
        finally:
            for name in list(cluster.processes):
                cluster.kill(name)


@contextlib.contextmanager
def proxy(cluster: Cluster, prefix: str) -> Iterator[str]:
    """Serves the gateway under `prefix` and nothing elsewhere. Yields the console's address."""

    class Forward(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if not self.path.startswith(f"{prefix}/"):
                self.send_error(404)
                return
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
