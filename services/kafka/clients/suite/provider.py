"""A real identity provider, `oidc-provider`, and a token file that is renewed from it."""

from __future__ import annotations

import base64
import itertools
import json
import os
import threading
import urllib.request
from collections.abc import Sequence
from contextlib import ExitStack
from http.client import HTTPException
from pathlib import Path

from .processes import Process
from .servers import PORT, address
from .trial import HERE, TOOLS

OFFSET = 60
URL = f"http://{address(OFFSET)}"
AUDIENCE = "quorate"
SECRET = "not-a-secret"
LIFETIME_S = 15
RENEW_EVERY_S = 4


class Provider:
    """It gives each client tokens whose subject is the client's id."""

    def __init__(self, folder: Path, clients: Sequence[str]) -> None:
        self._folder = folder
        self._clients = clients
        self._log = folder / "provider.log"
        self._process: Process | None = None

    def start(self, *keys: str) -> None:
        """Starts it, or restarts it. It publishes the keys of these names, and signs with the first one."""
        self.stop()
        options = {"port": PORT + OFFSET, "audience": AUDIENCE, "lifetime_s": LIFETIME_S, "secret": SECRET}
        options |= {"clients": self._clients, "folder": str(self._folder), "keys": keys}
        env = {**os.environ, "NODE_PATH": str(TOOLS / "node/node_modules")}
        process = Process(self._log, "node", HERE / "node/provider.cjs", json.dumps(options), env=env)
        self._process = process
        process.until("the provider listens", lambda: "listening" in process.output())

    def stop(self) -> None:
        if self._process:
            self._process.kill()
        self._process = None

    def token(self, client: str) -> str:
        credentials = base64.b64encode(f"{client}:{SECRET}".encode()).decode()
        headers = {"Authorization": f"Basic {credentials}"}
        request = urllib.request.Request(f"{URL}/token", b"grant_type=client_credentials", headers)
        # No proxy of the environment may get the request.
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as answer:
            return str(json.load(answer)["access_token"])

    def has_granted(self, client: str) -> bool:
        """Whether the client has got a token since the last start."""
        return self._process is not None and f"granted {client}\n" in self._process.output()


class ProjectedToken:
    """A token file as the kubelet keeps it: a link through a link to a folder, of which the second is replaced."""

    def __init__(self, folder: Path, provider: Provider, client: str, cleanup: ExitStack) -> None:
        self._folder = folder
        self._provider = provider
        self._client = client
        self._versions = itertools.count(1)
        self._stopping = threading.Event()
        folder.mkdir()
        self.path = folder / "token"
        self.path.symlink_to("..data/token")
        self._write(provider.token(client))
        thread = threading.Thread(target=self._keep_renewing)
        thread.start()
        cleanup.callback(thread.join)
        cleanup.callback(self._stopping.set)

    def _keep_renewing(self) -> None:
        while not self._stopping.wait(RENEW_EVERY_S):
            try:
                token = self._provider.token(self._client)
            except (OSError, HTTPException):
                # The provider is down, so the file keeps its token.
                continue
            self._write(token)

    def _write(self, token: str) -> None:
        version = self._folder / f"..{next(self._versions)}"
        version.mkdir()
        (version / "token").write_text(token)
        (self._folder / "..next").symlink_to(version.name)
        (self._folder / "..next").replace(self._folder / "..data")
