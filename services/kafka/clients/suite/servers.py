"""The servers that clients run against. All listen on free ports of loopback."""

from __future__ import annotations

import itertools
import os
import signal
import sys
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

from .ports import reserve
from .processes import attempt, run, until
from .tap import Tap, Traffic

sys.path.append(str(Path(__file__).resolve().parents[4] / "local"))
from launcher import Launched, Launcher, LaunchError

__all__ = ["LaunchError", "Launched", "Launcher"]

ROOT = Path(__file__).resolve().parents[4]
PORT = reserve(104)


def address(offset: int) -> str:
    return f"127.0.0.1:{PORT + offset}"


class Server:
    name: str
    address: str
    """Plaintext."""
    secure_address: str
    """TLS, with SASL/PLAIN."""
    login: dict[str, str]
    """`ca`, `user` and `password` for `secure_address`. The user may use the topics `secure.*`."""
    sasl: dict[str, str] | None = None
    """`user` and `password`, if `address` needs SASL/PLAIN."""

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        self.folder, self._cleanup = folder, cleanup
        self.traffic = Traffic()
        """What clients have sent to `address`."""

    def java_settings(self) -> dict[str, object]:
        """What Java's clients need for `address`."""
        settings: dict[str, object] = {"bootstrap.servers": self.address}
        if self.sasl:
            module = "org.apache.kafka.common.security.plain.PlainLoginModule"
            login = f'{module} required username="{self.sasl["user"]}" password="{self.sasl["password"]}";'
            settings |= {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.jaas.config": login}
        return settings

    def kcat_options(self) -> list[str]:
        """What kcat needs for `address`."""
        options = ["-b", self.address]
        if self.sasl:
            options += ["-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.mechanism=PLAIN"]
            options += [f"-Xsasl.username={self.sasl['user']}", f"-Xsasl.password={self.sasl['password']}"]
        return options

    def _tap(self, offset: int, target: int) -> str:
        self._cleanup.callback(Tap(PORT + offset, PORT + target, self.traffic).close)
        return address(offset)


def start_apache(folder: Path, port: int, settings: str, cleanup: ExitStack, jars: Path | None = None) -> None:
    """Starts one broker. `settings` are lines for its properties, and `jars` is the folder of another release."""
    quick = """
group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
"""
    script = ROOT / "bench/kafka/kafka.sh"
    env = {**os.environ, "KAFKA_BROKERS": "1", "KAFKA_HEAP": "400M", "KAFKA_EXTRA": quick + settings}
    env["JAVA_TOOL_OPTIONS"] = "-XX:TieredStopAtLevel=1"
    if jars:
        env["KAFKA_LIBS"] = str(jars)
    cleanup.callback(run, script, "down", folder / "broker")
    run(script, "up", folder / "broker", str(port), env=env)


def secure_listener(folder: Path, passwords: Mapping[str, str], advertised: str) -> str:
    """A broker's settings for TLS with SASL/PLAIN at `address(42)`, next to plaintext at `address(40)`.

    Its certificate is `broker.pem` in `folder`. Clients of the plaintext listener are sent to `advertised`.
    """
    certificate, key, store = folder / "broker.pem", folder / "broker.key", folder / "store.pem"
    subject = ("-subj", "/CN=broker", "-addext", "subjectAltName=IP:127.0.0.1")
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", *subject, "-keyout", key, "-out", certificate)
    store.write_text(key.read_text() + certificate.read_text())
    users = " ".join(f'user_{user}="{password}"' for user, password in passwords.items())
    return f"""
listeners=PLAINTEXT://{address(40)},SECURE://{address(42)},CONTROLLER://{address(50)}
advertised.listeners=PLAINTEXT://{advertised},SECURE://{address(42)}
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL,CONTROLLER:PLAINTEXT
sasl.enabled.mechanisms=PLAIN
listener.name.secure.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required {users};
ssl.keystore.type=PEM
ssl.keystore.location={store}
"""


class Apache(Server):
    """One broker of Apache Kafka, the oracle: it shows that the checks expect the right things."""

    name = "apache"

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        super().__init__(folder, cleanup)
        self.address, self.secure_address = self._tap(41, 40), address(42)
        self.login = {"ca": str(folder / "broker.pem"), "user": "app", "password": "secret"}
        settings = secure_listener(folder, {"app": "secret"}, self.address)
        start_apache(folder, PORT + 40, settings + "log.retention.ms=-1\n", cleanup)


class Quorate(Server):
    """Three nodes with two gateways, which offer transactions.

    TLS has a cluster of its own, since clients use all gateways of a cluster. Its gateway offers no transactions.
    """

    name = "quorate"

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        super().__init__(folder, cleanup)
        self._programs = Path(os.environ["QUORATE_BIN_DIR"])
        self._env = {"HOME": str(folder), "QUORATE_PROFILE": os.devnull}
        self._launcher = Launcher(self._programs, folder, "--small-files", env=self._env)
        cleanup.callback(self._launcher.close)
        self._endpoints = ("--endpoints", ",".join(self._launcher.endpoints))
        self._secured = ("--profile", str(folder / "secured/profile.toml"))
        self._gateway_numbers = itertools.count(1)
        self._new_brokers = itertools.count(100)

        self._launcher.start_nodes()
        self._start_secured()
        self.wait_for_nodes()
        self.address = ",".join(self._tap(30 + number, 20 + number) for number in range(2))
        self.gateways = [self._start_tapped_gateway(number) for number in range(2)]

    def _start_tapped_gateway(self, number: int, *options: str) -> Launched:
        common = (*self._endpoints, "--kafka-transactions", "--advertise", address(30 + number))
        return self._start_gateway(20 + number, *common, *options)

    def replace_gateway(self, number: int) -> int:
        """Stops a gateway, and starts a new broker at its address. Returns that broker's id."""
        self.gateways[number].signal(signal.SIGTERM)
        self.gateways[number].wait_for_exit()
        broker = next(self._new_brokers)
        self.gateways[number] = self._start_tapped_gateway(number, "--broker-id", str(broker))
        return broker

    def _start_secured(self) -> None:
        """The commands of docs/kafka/README.md."""
        home = self.folder / "secured"
        where = ("--address", "127.0.0.1", "--base-port", str(PORT + 3), "--dir", str(home))
        run(self._programs / "quorate-node", "init", *where, "--no-start", env=self._env)
        settings = ("--set", f"listen.http={address(13)}", "--set", "log.segment_mb=16", "--set", "disk.reserve_mb=0")
        self._launcher.launch("secured", "quorate-node", "--config", str(home / "node.toml"), *settings)
        until(f"the secured node (see {home}.log)", lambda: self._works(*self._secured, "status"))

        def root(*arguments: str) -> str:
            return self._quorate(*self._secured, *arguments)

        own = "read,append,create,fence,trim,configure:_kafka/*"
        root("access", "add", "kafka", "--allow", own, "--allow", "delegate")
        root("access", "add", "app", "--allow", "read,append,create:secure.*")
        root("cert", "client", "kafka", "--address", "127.0.0.1", "--dir", str(home))
        root("cert", "client", "app", "--dir", str(home))
        self.login = {"ca": str(home / "ca.pem"), "user": "app", "password": root("access", "token", "app").strip()}
        self.client_certificate, self.client_key = home / "client-app.pem", home / "client-app.key"
        certificate, key = str(home / "client-kafka.pem"), str(home / "client-kafka.key")
        credentials = ("--certificate", certificate, "--key", key, "--require-token")
        self._start_gateway(22, *self._secured, *credentials, "--kafka-certificate", certificate, "--kafka-key", key)
        self.secure_address = address(22)

    def _start_gateway(self, offset: int, *options: str) -> Launched:
        words = ("gateway", "--kafka", address(offset), *options)
        gateway = self._launcher.launch(f"gateway{next(self._gateway_numbers)}", "quorate", *words)
        self.wait_for_gateway(gateway)
        return gateway

    def wait_for_gateway(self, gateway: Launched) -> None:
        gateway.wait_until_ready()

    def wait_for_nodes(self) -> None:
        until("all nodes", lambda: self._works(*self._endpoints, "status"))

    def leader(self) -> Launched:
        self.wait_for_nodes()
        return self._launcher.nodes[self._launcher.leader()]

    def command(self, *arguments: str, stdin: str = "") -> str:
        """Runs `quorate` on the cluster of `address`."""
        return self._quorate(*self._endpoints, *arguments, stdin=stdin)

    def _quorate(self, *arguments: str, stdin: str = "") -> str:
        return run(self._programs / "quorate", *arguments, stdin=stdin, env=self._env)

    def _works(self, *arguments: str) -> bool:
        return attempt(self._programs / "quorate", *arguments, env=self._env).returncode == 0


class FourGroups(Server):
    """Three nodes with four groups and one gateway, without TLS."""

    name = "quorate"

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        super().__init__(folder, cleanup)
        self._programs = Path(os.environ["QUORATE_BIN_DIR"])
        self._env = {"HOME": str(folder), "QUORATE_PROFILE": os.devnull}
        launcher = Launcher(self._programs, folder, "--small-files", "--set", "groups=4", env=self._env)
        cleanup.callback(launcher.close)
        launcher.start_nodes()
        launcher.wait_for_nodes()
        self.endpoints = ",".join(launcher.endpoints)
        self.address = address(23)
        words = ("gateway", "--kafka", self.address, "--endpoints", self.endpoints)
        launcher.launch("gateway", "quorate", *words).wait_until_ready()

    def command(self, *arguments: str) -> str:
        options = ("--endpoints", self.endpoints, "--timeout", "60s")
        return run(self._programs / "quorate", *options, *arguments, env=self._env)
