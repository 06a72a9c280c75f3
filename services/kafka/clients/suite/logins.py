"""Clients with short-lived JWTs from a real provider, which changes its key and is down for a while.

No call may fail, and no member may lose its partitions. The gateways have JWTs of their own too.
"""

from __future__ import annotations

import json
import os
import re
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack

from . import sdks
from .processes import Process, attempt, until
from .provider import AUDIENCE, LIFETIME_S, SECRET, URL, ProjectedToken, Provider
from .secured import Secured
from .servers import Quorate
from .trial import HERE, TOOLS, Trial, java

CLOCK_SKEW_S = 30
"""Enough for an outage of one lifetime, and for the 10 s that Kafka's clients pause after a failed renewal."""

OAUTH_CLIENTS = ("java", "librdkafka")
KAFKA_CLIENTS = (*OAUTH_CLIENTS, "java-file")
STEP_EVERY_S = 0.5
JWT = re.compile(r"eyJ[\w-]{10,}\.[\w-]+\.[\w-]+")


def java_settings(source: str) -> dict[str, object]:
    """The settings of docs/operating/logins.md. `source` is the URL of the provider's endpoint, or of a file."""
    package = "org.apache.kafka.common.security.oauthbearer"
    return {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.jaas.config": f"{package}.OAuthBearerLoginModule required;",
        "sasl.login.callback.handler.class": f"{package}.OAuthBearerLoginCallbackHandler",
        "sasl.oauthbearer.token.endpoint.url": source,
    }


def librdkafka_settings() -> dict[str, object]:
    return {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.oauthbearer.method": "oidc",
        "sasl.oauthbearer.token.endpoint.url": f"{URL}/token",
        "sasl.oauthbearer.client.id": "librdkafka",
        "sasl.oauthbearer.client.secret": SECRET,
    }


class Run:
    def __init__(self, trial: Trial, cleanup: ExitStack) -> None:
        self.trial = trial
        self.cleanup = cleanup
        self.stop = trial.folder / "stop"
        self.kafka: list[Process] = []
        self.sdks: list[sdks.SdkApplication] = []
        self.next_step = 0.0
        # Building takes longer than a token lasts.
        self.runners = {language: sdks.command_of(language, trial.folder) for language in sdks.LANGUAGES}
        self.provider = Provider(trial.folder, ["gateway", "sdk", *KAFKA_CLIENTS])
        cleanup.callback(self.provider.stop)
        self.provider.start("first")
        issuer = f'name = "oidc", url = "{URL}", audience = "{AUDIENCE}", clock_skew_s = {CLOCK_SKEW_S}'
        self.cluster = Secured(trial.folder, cleanup, settings=[f"auth.issuers=[{{ {issuer} }}]"])
        self.add_principals()
        gateway_token = ProjectedToken(trial.folder / "gateway-token", self.provider, "gateway", cleanup)
        self.sdk_token = ProjectedToken(trial.folder / "sdk-token", self.provider, "sdk", cleanup)
        self.java_token = ProjectedToken(trial.folder / "java-token", self.provider, "java-file", cleanup)
        self.http_url = self.cluster.start_gateways_with_token(gateway_token.path)

    def add_principals(self) -> None:
        rules = {
            "gateway": ["read,append,create,fence,trim,configure,delete:_kafka/*", "delegate"],
            "sdk": ["read,append,create,fence:*"],
            **{client: [f"read,append:{client}.*"] for client in KAFKA_CLIENTS},
        }
        for name, allowed in rules.items():
            self.cluster.command("access", "add", name, f"--login=oidc:sub={name}", *(f"--allow={r}" for r in allowed))
        for client in KAFKA_CLIENTS:
            for topic in (f"{client}.in", f"{client}.out"):
                self.cluster.command("topic", "create", topic, "--partitions", "1")

    def start_java(self, name: str, source: str, more: Mapping[str, object]) -> None:
        command = java("Logins", self.trial.properties(name, {**java_settings(source), **more}), name, self.stop)
        command.insert(1, f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={source}")
        self.kafka.append(self.cleanup.enter_context(Process(self.trial.folder / f"{name}.log", *command)))

    def start_clients(self) -> None:
        folder = self.trial.folder
        servers = {"bootstrap.servers": self.cluster.address}
        client = "sasl.oauthbearer.client.credentials.client"
        self.start_java("java", f"{URL}/token", {f"{client}.id": "java", f"{client}.secret": SECRET, **servers})
        self.start_java("java-file", f"file://{self.java_token.path}", servers)
        settings = json.dumps(librdkafka_settings() | servers)
        command = (sys.executable, HERE / "python/logins.py", settings, "librdkafka", self.stop)
        env = {**os.environ, "PYTHONPATH": str(TOOLS / "python"), "no_proxy": "127.0.0.1"}
        self.kafka.append(self.cleanup.enter_context(Process(folder / "librdkafka.log", *command, env=env)))
        env = {
            **os.environ,
            "QUORATE_ENDPOINTS": self.cluster.env["QUORATE_ENDPOINTS"],
            "QUORATE_CA": str(self.cluster.home / "ca.pem"),
            "QUORATE_TOKEN_FILE": str(self.sdk_token.path),
            "QUORATE_URL": self.http_url,
        }
        for language, runner in self.runners.items():
            if runner:
                self.sdks.append(sdks.SdkApplication(self.trial, language, runner, env, self.cleanup))
        self.await_progress()

    def step(self) -> None:
        if time.monotonic() >= self.next_step:
            self.next_step = time.monotonic() + STEP_EVERY_S
            for application in self.sdks:
                application.step()

    def work_until(self, what: str, holds: Callable[[], object]) -> None:
        def probe() -> object:
            self.step()
            for client in self.kafka:
                # This fails if the client has exited.
                client.until(what, lambda: True)
            return holds()

        until(what, probe)

    def await_progress(self) -> None:
        def rounds() -> list[int]:
            return [len(re.findall(r"(?m)^read \d+$", client.output())) for client in self.kafka]

        before = rounds()
        self.work_until("progress", lambda: all(now > then for now, then in zip(rounds(), before, strict=True)))

    def outlive_tokens(self, what: str) -> None:
        """Works until all tokens that have been issued so far have expired."""
        end = time.monotonic() + LIFETIME_S
        self.work_until(what, lambda: time.monotonic() > end)
        print(f"    outlived {what}")

    def await_renewals(self) -> None:
        self.work_until("renewals", lambda: all(map(self.provider.has_granted, OAUTH_CLIENTS)))
        self.await_progress()

    def is_refused(self, token: str) -> bool:
        file = self.trial.folder / "old-token"
        file.write_text(token)
        words = (self.cluster.programs / "quorate", "--token-file", file, "log", "list")
        return "expired" in attempt(*words, env=self.cluster.env).stderr

    def check_result(self, client: Process) -> None:
        client.until("its result", lambda: "done: " in client.output())
        lines = [line for line in client.output().splitlines() if re.match("read |done: ", line)]
        print(f"    {client.log.stem}: {lines[-2]} records, each once and in order")
        self.trial.expect(f"{client.log.stem}: its two members", lines[-1], "done: 2 assignments")

    def finish(self) -> None:
        self.stop.touch()
        for client in self.kafka:
            self.check_result(client)
        for application in self.sdks:
            application.finish(self.cluster)
        logs = sorted(self.trial.folder.rglob("*.log"))
        with_tokens = [log.name for log in logs if JWT.search(log.read_text(errors="replace"))]
        self.trial.expect(f"of {len(logs)} logs, those with a token", with_tokens, [])


def check(trial: Trial) -> None:
    if not isinstance(trial.server, Quorate):
        print("    it needs Quorate's own logins")
        return
    with ExitStack() as cleanup:
        run = Run(trial, cleanup)
        run.start_clients()
        # All streams have begun with this token, or with an older one.
        first = run.sdk_token.path.read_text()
        run.outlive_tokens("the first tokens")
        run.provider.start("second", "first")
        run.outlive_tokens("the tokens of the first key")
        run.await_renewals()
        run.provider.stop()
        run.outlive_tokens("all tokens while the provider was down")
        run.provider.start("second", "first")
        run.await_renewals()
        run.work_until("the nodes to refuse the streams' first token", lambda: run.is_refused(first))
        run.outlive_tokens("the tokens after the outage")
        run.await_progress()
        run.finish()
